// Draws a chart with uPlot. This file is loaded on demand.

import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { colour } from "./theme";

const HEIGHT = 150;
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

/** A problem is marked with a triangle, and a change with a circle. */
function drawMarks(plot: uPlot, marks: Mark[]): void {
  const [{ ctx, bbox }, size] = [plot, 4 * devicePixelRatio];
  ctx.save();
  ctx.lineWidth = devicePixelRatio;
  ctx.setLineDash([]);
  for (const { ms, isProblem } of marks) {
    const x = Math.min(Math.round(plot.valToPos(ms, "x", true)), bbox.left + bbox.width);
    if (x < bbox.left) continue;
    ctx.fillStyle = colour(isProblem ? "bad" : "muted");
    ctx.globalAlpha = 0.35;
    ctx.fillRect(x, bbox.top, devicePixelRatio, bbox.height);
    ctx.globalAlpha = 1;
    ctx.beginPath();
    if (isProblem) [-size, size, 0].forEach((dx) => ctx.lineTo(x + dx, bbox.top - (dx ? 0 : 2 * size)));
    else ctx.arc(x, bbox.top - size, 0.75 * size, 0, 2 * Math.PI);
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
    padding: [12, 12, 0, 0],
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
