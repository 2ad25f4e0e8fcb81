// Draws a chart with uPlot. This file is loaded on demand.

import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { colour } from "./theme";

const HEIGHT = 156;
const MARKS_HEIGHT = 18;
const FONT = "11px Inter, system-ui, sans-serif";

/** The lines differ in their pattern as well as in their colour. */
const DASHES = [[], [6, 3], [2, 3], [10, 3, 2, 3], [4, 6], [14, 4]];

/** The steps of an axis of bytes. */
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);

export interface Unit {
  format: (value: number) => string;
  isBinary?: boolean;
}

export interface Mark {
  ms: number;
  isProblem: boolean;
}

export interface PlotData {
  /** The times in milliseconds, and then the values of each line. */
  values: [number[], ...(number | null)[][]];
  marks: Mark[];
}

export interface Plot {
  update: (data: PlotData) => void;
  destroy: () => void;
}

/** The marks that have room, with their positions. A problem takes the place of a change. */
function placeMarks(plot: uPlot, marks: Mark[], distance: number): (Mark & { x: number })[] {
  const placed: (Mark & { x: number })[] = [];
  for (const mark of marks.toSorted((a, b) => Number(b.isProblem) - Number(a.isProblem))) {
    const x = Math.min(Math.round(plot.valToPos(mark.ms, "x", true)), plot.bbox.left + plot.bbox.width);
    if (x >= plot.bbox.left && placed.every((it) => Math.abs(it.x - x) >= distance)) placed.push({ ...mark, x });
  }
  return placed;
}

/** A problem is marked with a triangle, and a change with a circle. They have their own row above the lines. */
function drawMarks(plot: uPlot, marks: Mark[]): void {
  const [{ ctx, bbox }, size] = [plot, 4 * devicePixelRatio];
  const y = bbox.top - (MARKS_HEIGHT / 2) * devicePixelRatio;
  ctx.save();
  for (const { x, isProblem } of placeMarks(plot, marks, 2.5 * size)) {
    ctx.fillStyle = colour(isProblem ? "bad" : "muted");
    ctx.beginPath();
    if (isProblem) [-size, size, 0].forEach((dx) => ctx.lineTo(x + dx, dx ? y + size : y - size));
    else ctx.arc(x, y, 0.75 * size, 0, 2 * Math.PI);
    ctx.fill();
  }
  ctx.restore();
}

export function createPlot(parent: HTMLElement, names: string[], { format, isBinary }: Unit): Plot {
  let marks: Mark[] = [];
  const axis = { stroke: colour("muted"), font: FONT, ticks: { show: false }, grid: { show: false } };
  const line = (label: string, index: number): uPlot.Series => ({
    label,
    stroke: colour(`series-${index}`),
    fill: names.length === 1 ? `${colour("series-0")}18` : undefined,
    dash: DASHES[index]?.map((length) => length * devicePixelRatio),
    width: 1.5,
    points: { show: false },
    value: (plot, value: number | null, series, at: number | null) => {
      const shown = at === null ? [...(plot.data[series] ?? [])].slice(-3).findLast((it) => it !== null) : value;
      return typeof shown === "number" ? format(shown) : "–";
    },
  });
  const options: uPlot.Options = {
    width: parent.clientWidth,
    height: HEIGHT,
    ms: 1,
    padding: [MARKS_HEIGHT, 12, 0, 0],
    cursor: { y: false, sync: { key: "time" }, drag: { x: false, y: false } },
    scales: { y: { range: (_plot, _min, max) => [0, max * 1.1 || 1] } },
    series: [
      { label: "Time", value: (_plot, ms: number | null) => (ms ? new Date(ms).toLocaleString() : "") },
      ...names.map(line),
    ],
    axes: [
      {
        ...axis,
        size: 26,
        space: 64,
        values: [
          [86_400_000, "{MMM} {D}"],
          [60_000, "{HH}:{mm}"],
          [1, "{HH}:{mm}:{ss}"],
        ],
      },
      {
        ...axis,
        ...(isBinary && { incrs: POWERS_OF_TWO }),
        size: 62,
        space: 32,
        grid: { stroke: colour("line"), width: 1 },
        values: (_plot, ticks) => ticks.map(format),
      },
    ],
    hooks: { draw: [(plot) => drawMarks(plot, marks)] },
  };
  const plot = new uPlot(options, [[], ...names.map(() => [])], parent);
  const observer = new ResizeObserver(() => plot.setSize({ width: parent.clientWidth, height: HEIGHT }));
  observer.observe(parent);
  return {
    update(data) {
      marks = data.marks;
      plot.setData(data.values);
    },
    destroy() {
      observer.disconnect();
      plot.destroy();
    },
  };
}
