// Measures the console in Chromium, and prints each figure with its goal: sudo tests/console.sh --bench BINARY

import { launch, openConsole, visit } from "./browser.js";
import { createToken, createMany, fizz, lab, prepare, shop, startConsole, up } from "./lab.js";

const ROUNDS = 9;

function report(measurement, values, unit, goal) {
  const sorted = values.map(Math.round).sort((a, b) => a - b);
  const [median, worst] = [sorted[sorted.length >> 1], sorted.at(-1)];
  const figure = values.length > 1 ? `median ${median} ${unit}, worst ${worst} ${unit}` : `${median} ${unit}`;
  console.log(`${measurement}: ${figure} (goal: at most ${goal} ${unit})${median > goal ? " MISSED" : ""}`);
  if (median > goal) process.exitCode = 1;
}

async function repeat(measure) {
  const values = [];
  for (let round = 0; round < ROUNDS; round++) values.push(await measure(round));
  return values;
}

/** From the navigation, with an empty cache, until the status and the replicas are shown. */
async function firstView(page) {
  await page.addInitScript(() => {
    const check = () =>
      document.querySelector(".page:has(.summary) [data-slot]") && (window.shownAt ??= performance.now());
    new MutationObserver(check).observe(document, { childList: true, subtree: true });
  });
  const session = await page.context().newCDPSession(page);
  const times = await repeat(async () => {
    await session.send("Network.clearBrowserCache");
    await visit(page, "/");
    return (await page.waitForFunction(() => window.shownAt)).jsonValue();
  });
  const sizes = await page.evaluate(() =>
    performance
      .getEntries()
      .flatMap((it) => (it.encodedBodySize && !it.name.includes("/v1/") ? it.encodedBodySize : [])),
  );
  report("Size of the first view", [sizes.reduce((a, b) => a + b) / 1000], "kB", 60);
  report("Time until the first view", times, "ms", 300);
}

/** From the time in a container's event until the frame that shows its state. */
async function eventDelay(page) {
  await visit(page, "/containers");
  const delays = await repeat(async (round) => {
    const [command, label] = round % 2 ? ["start", "Running"] : ["stop", "Stopped"];
    const row = await page.locator(".container", { hasText: "app-db-1" }).elementHandle();
    const shown = row.evaluate(async (row, label) => {
      while (!row.textContent.includes(label)) await new Promise(requestAnimationFrame);
      return Date.now() - Date.parse(row.querySelector("time").dateTime);
    }, label);
    await fizz("-p", "app", command, "db");
    return shown;
  });
  report("Time until an event shows, with 1,000 containers", delays, "ms", 200);
}

async function scrolling(page) {
  const frames = await page.locator(".long-list").evaluate(async (list) => {
    const times = [];
    while (list.scrollTop + list.clientHeight < list.scrollHeight - 1) {
      list.scrollTop += 100;
      times.push(await new Promise(requestAnimationFrame));
    }
    return times.slice(1).map((time, index) => time - times[index]);
  });
  report("Time of a frame while scrolling through them", frames, "ms", 17);
  console.log(`Frames longer than 34 ms: ${frames.filter((time) => time > 34).length} of ${frames.length}`);
}

async function failover(page) {
  await visit(page, "/");
  const killedAt = Date.now();
  await lab("kill", "a");
  await page.getByText("Live from b").waitFor();
  report("Time until the page is live after its node is killed", [Date.now() - killedAt], "ms", 10_000);
}

await prepare();
await up("app", shop("one"), "--wait");
const [server, browser] = [await startConsole(await createToken("bench", "--role", "admin")), await launch()];
try {
  const page = await openConsole(browser, server);
  await firstView(page);
  await createMany();
  await visit(page, "/containers");
  await page.locator(".heading").getByText("1,004").waitFor();
  await eventDelay(page);
  await scrolling(page);
  await failover(page);
} finally {
  await browser.close();
  server.stop();
}
