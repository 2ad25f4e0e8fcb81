// Drives the console against a lab. The tests run in order, and later ones build on the state of earlier ones.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { after, before, describe, it } from "node:test";
import {
  DESKTOP,
  PHONE,
  choose,
  confirm,
  launch,
  newPage,
  openConsole,
  screenshot,
  stage,
  violations,
  visit,
} from "./browser.js";
import { fetchFromLab, startForge } from "./forge.js";
import { HOST, IMAGE, MARKUP, createToken, file, fizz, json, lab, ledger, machines, prepare } from "./lab.js";
import { run, service, shop, startConsole, up, waitUntil } from "./lab.js";

const VIEWS = [
  ..."/ /projects /new /projects/shop /projects/shop/web /containers /logs /timeline /nodes /routes /data /audit".split(
    " ",
  ),
  "/data/copies?name=shop_data",
  "/projects/shop/versions/1",
  "/projects/shop/versions/latest",
];

/** `tests/run.sh --all` sets it. */
const isDeep = Boolean(process.env.FIZZ_TEST_ALL);

const DOTENV = "GREETING=hello # change me\nURL=https://${GREETING}.example.test\nHASH=$$2a$$12$$abc";
const KEY = "-----BEGIN KEY-----\nAAAA\n-----END KEY-----\n";

const variablesOf = (project) => json("-p", project, "env", "ls", "--show");
const version = (page, pattern) => page.getByRole("row", { name: pattern }).waitFor();
const shows = (page, text) => page.getByText(text).first().waitFor();
const replicas = () => json("-p", "shop", "ps", "web");
const volumes = async (project) =>
  (await fizz("volume", "ls", "-q")).split("\n").filter((it) => it.startsWith(`${project}_`));

async function statusOf(url, method, headers) {
  const [response] = await once(request(url, { method, headers, agent: false }).end(), "response");
  response.destroy();
  return response.statusCode;
}

describe("the console", () => {
  let browser, server, page;

  before(async () => {
    await prepare();
    await up("shop", shop("one"), "--wait");
    await up("blog", { services: { site: service({}, "echo private words") } }, "--wait");
    await fizz("node", "label", "b", "note=<img src=x onerror=alert(1)>");
    server = await startConsole(await createToken("laptop", "--role", "admin"));
    browser = await launch();
    page = await openConsole(browser, server);
  });

  after(async () => {
    await browser?.close();
    server?.stop();
  });

  /** Opens the published console, and returns the page with the code that it shows. */
  async function openPublished() {
    const guest = await newPage(browser);
    await waitUntil("the console is served", async () =>
      (await guest.goto(`https://${HOST}/`).catch(() => null))?.ok(),
    );
    return [guest, (await guest.locator(".command code").textContent()).split(" ").at(-1)];
  }

  it("takes a link only once, and keeps it out of the address", async () => {
    const [link, first, second] = [await server.newLink(), await newPage(browser), await newPage(browser)];
    await first.goto(link);
    await shows(first, "Everything is all right");
    assert.equal(first.url(), `${server.origin}/`);
    await second.goto(link);
    await shows(second, "The link was already used");
    assert.deepEqual(await violations(second), []);
    await Promise.all([first.close(), second.close()]);
  });

  it("gives a foreign origin nothing, even with the secret", async () => {
    const secret = await page.evaluate(() => localStorage.getItem("fizz-credential"));
    const headers = { authorization: `Bearer ${secret}` };
    const { paths } = await (await fetch(`${server.origin}/v1/openapi.json`, { headers })).json();
    const routes = Object.entries(paths).flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => [method, path]),
    );
    assert.ok(routes.length > 100);
    for (const [method, path] of [...routes, ["get", "/"], ["post", "/console/session"], ["options", "/v1/nodes"]]) {
      for (const foreign of [{ origin: "http://127.0.0.1:1" }, { host: "example.test" }]) {
        assert.equal(
          await statusOf(server.origin + path, method, { ...headers, ...foreign }),
          403,
          `${method} ${path}`,
        );
      }
    }
    assert.equal(await statusOf(`${server.origin}/v1/nodes`, "get", {}), 401);

    const site = createServer((_, response) => response.end("another site")).listen(0, "127.0.0.1");
    await once(site, "listening");
    const foreign = await newPage(browser);
    await foreign.goto(`http://127.0.0.1:${site.address().port}/`);
    const outcomes = await foreign.evaluate(
      async ([origin, headers]) => {
        const socket = new WebSocket(`${origin.replace("http", "ws")}/console/stream`);
        const opened = new Promise((resolve) => (socket.onopen = socket.onerror = (event) => resolve(event.type)));
        const frame = Object.assign(document.createElement("iframe"), { src: origin });
        await new Promise((resolve) => (document.body.appendChild(frame).onload = resolve));
        return [
          await opened,
          await fetch(`${origin}/v1/nodes`, { headers }).then(
            () => "read",
            () => "error",
          ),
        ];
      },
      [server.origin, headers],
    );
    assert.deepEqual(outcomes, ["error", "error"]);
    assert.match(foreign.frames()[1].url(), /^chrome-error:/);
    await foreign.close();
    site.close();
  });

  it("shows markup and escape sequences as text", async () => {
    await visit(page, "/logs?project=shop&q=%3Cscript%3E");
    await shows(page, "3 lines");
    assert.equal(await page.locator(".line > span").first().textContent(), `${MARKUP} ␛]0;title␇ red`);
    await visit(page, "/nodes");
    await shows(page, "note=<img src=x onerror=alert(1)>");
    assert.equal(await page.locator("main img, main script").count(), 0);
  });

  it("runs a command in a terminal", async () => {
    await visit(page, "/projects/shop/web");
    await page.getByRole("link", { name: "Terminal in shop-web-2" }).click();
    await page.locator(".xterm-rows", { hasText: "#" }).waitFor();
    await page.keyboard.type("echo $RELEASE-$((6 * 7)); exit 3\n");
    await shows(page, "one-42");
    await shows(page, "The shell exited with status 3");
    assert.deepEqual(await violations(page), []);
  });

  it("hangs up a terminal when its page is left", async () => {
    const isRunning = async () => (await fizz("-p", "shop", "top", "web")).includes("sleep 1234");
    await visit(page, "/projects/shop/web");
    await page.getByRole("link", { name: "Terminal in shop-web-2" }).click();
    await page.locator(".xterm-rows", { hasText: "#" }).waitFor();
    await page.keyboard.type("sleep 1234\n");
    await waitUntil("the command runs", isRunning);
    await page.goBack();
    await waitUntil("the command has ended", async () => !(await isRunning()));
  });

  it("promotes a canary by a click, and finds the logs of the removed containers", async () => {
    await visit(page, "/projects/shop/web");
    await up("shop", shop("two"), "-d");
    await shows(page, "The new version runs in 1 of 3 replicas");
    const dialog = await choose(page, "Promote the update of web");
    assert.match(
      await dialog.textContent(),
      /web gets the new version.*replaces 2 containers.*fizz -p shop rollout promote web/,
    );
    assert.deepEqual(await violations(page), []);
    await confirm(dialog);
    await page.locator(".heading").getByText("Ready", { exact: true }).waitFor();
    await waitUntil(
      "all are updated",
      async () => (await replicas()).map((it) => it.outdated).join() === "false,false,false",
    );
    await visit(page, "/logs?project=shop&service=web&period=1h&q=RELEASE+one");
    await shows(page, "3 lines");
  });

  it("begins a project's page with its site and its versions, and ends it with Stop and Remove", async () => {
    await visit(page, "/projects/shop");
    const site = page.getByRole("article", { name: "Site" });
    const address = site.getByRole("link", { name: "shop.example.test" });
    assert.equal(await address.getAttribute("href"), "https://shop.example.test/");
    await page.getByRole("button", { name: "Remove shop" }).waitFor();
    const headings = await page.locator("main h2").allTextContents();
    assert.deepEqual([headings[0], headings.at(-1)], ["Versions", "Stop or remove"]);
    await site.getByRole("link", { name: "Version 2" }).click();
    await stage(page, "Watching: in progress");
    await visit(page, "/projects/shop/versions/99");
    await shows(page, "This version is not stored");
  });

  it("shows the plan of a rollback, and refuses it after another change", async () => {
    await visit(page, "/projects/shop");
    const dialog = await choose(page, "Roll back shop to version 1");
    assert.match(await dialog.textContent(), /web is replaced.*Changed variables: RELEASE/);
    const changed = shop("two");
    changed.services.db.restart = "always";
    await up("shop", changed, "-d");
    await page.locator("td", { hasText: "Version 3" }).waitFor();
    await dialog.locator("button.primary").click();
    await dialog.getByRole("alert").waitFor();
    assert.equal((await json("history", "shop"))[0].version, 3);
  });

  it("scales a service with the keyboard", async () => {
    await visit(page, "/projects/blog/site");
    await page.getByRole("button", { name: "Scale site" }).press("Enter");
    await page.locator("dialog input:focus").press("ArrowUp");
    await shows(page, "fizz -p blog scale site=2");
    await shows(page, "changes from 1 to 2");
    await page.keyboard.press("Enter");
    await page.getByRole("link", { name: "Terminal in blog-site-2" }).waitFor();
  });

  it("creates a project from a pasted file, and deploys a change of its variables", async () => {
    // A source sees those images of the cluster that are named for its project.
    const image = "fizz.internal/project/notes/base:1";
    await lab("exec", "c", "--", "docker", "tag", IMAGE, image);
    await fizz("image", "push", image);
    const app = service(
      {
        image,
        environment: { GREETING: "${GREETING:?}" },
        volumes: ["./conf/motd:/motd:ro"],
        ports: ["8080:80"],
        deploy: { update_config: { monitor: "100ms" } },
      },
      "echo $$GREETING; seq -s ' ' 200",
    );
    const report = { image, command: ["echo", "reported"], "x-fizz": { cron: { schedule: "0 0 1 1 *" } } };
    await visit(page, "/new");
    await page.getByRole("radio", { name: "Compose file" }).check();
    await page.getByLabel("Contents of the file").fill(`name: notes\nservices: ${JSON.stringify({ app, report })}`);
    await page.getByRole("button", { name: "Add a file" }).click();
    await page.getByLabel("Path").fill("./conf/motd");
    await page.getByLabel("Text").fill("open today");
    await page.getByLabel("Trust it").check();
    let dialog = await choose(page, "Show the plan");
    assert.match(await dialog.getByRole("alert").textContent(), /GREETING/);
    await page.keyboard.press("Escape");
    await page.getByLabel("Variables").fill(DOTENV);
    await screenshot(page, "new-pasted-project");
    dialog = await choose(page, "Show the plan");
    assert.match(await dialog.textContent(), /app is created/);
    await dialog.getByText("Fizz stores 3 variables").click();
    await shows(dialog, "HASH=$2a$12$abc");
    await screenshot(page, "plan-with-variables");
    await confirm(dialog);
    await shows(page, "Up to date");
    await page.getByRole("row", { name: /^8080\/tcp notes\/app/ }).waitFor();
    assert.equal(await fizz("-p", "notes", "exec", "-T", "app", "cat", "/motd"), "open today");
    await fizz("-p", "imported", "env", "import", file("imported.env", DOTENV));
    assert.deepEqual(await variablesOf("notes"), await variablesOf("imported"));

    await page.getByRole("link", { name: "Variables" }).click();
    await page.getByLabel("Value of GREETING").fill("welcome, dear guest\n");
    await page.getByLabel("Value of HASH").fill(KEY);
    await page.getByLabel("New variable").fill("KEY");
    await page.getByLabel("Its value").fill(KEY);
    await screenshot(page, "variables");
    await page.getByRole("button", { name: "Add" }).click();
    assert.deepEqual(await violations(page), []);
    dialog = await choose(page, "Show the plan");
    assert.match(await dialog.textContent(), /app is replaced.*Changed variables: GREETING/);
    assert.doesNotMatch(await dialog.textContent(), /\{\{|env\.|placeholders/);
    await confirm(dialog);
    await waitUntil("the new value is used", async () => (await fizz("-p", "notes", "logs")).includes("welcome"));
    const values = (await variablesOf("notes")).map((it) => it.value);
    assert.deepEqual(values, ["welcome, dear guest", KEY, KEY, "https://hello.example.test"]);
    await page.getByRole("link", { name: "Summary" }).click();
    await version(page, /^Version 2 serving.*GREETING, HASH, KEY/);
    await page.getByRole("link", { name: "Version 1" }).click();
    await shows(page, "Service app: create");
  });

  it("wraps and downloads a log", async () => {
    await visit(page, "/logs?project=notes&service=app");
    const line = page.locator(".line", { hasText: "199 200" }).last();
    assert.ok((await line.boundingBox()).height > 40);
    const [download] = await Promise.all([page.waitForEvent("download"), page.getByText("Download").click()]);
    assert.match(readFileSync(await download.path(), "utf8"), /Z notes-app-1 welcome, dear guest\n/);
  });

  it("edits a file beside a pasted Compose file", async () => {
    await visit(page, "/projects/notes?tab=source");
    assert.equal(await page.getByLabel("Text").inputValue(), "open today");
    await page.getByLabel("Text").fill("closed");
    assert.deepEqual(await violations(page), []);
    await screenshot(page, "pasted-files");
    await confirm(await choose(page, "Show the plan"));
    await version(page, /^Version 3 serving.*Deployed/);
    assert.equal(await fizz("-p", "notes", "exec", "-T", "app", "cat", "/motd"), "closed");
  });

  it("offers the rights that a source lacks, and plans again", async () => {
    const built = { build: { dockerfile_inline: "FROM scratch" } };
    await visit(page, "/new");
    await page.getByRole("radio", { name: "Compose file" }).check();
    await page.getByLabel("Contents of the file").fill(JSON.stringify({ services: { web: built, worker: built } }));
    await page.getByLabel("Project name").fill("built");
    const dialog = await choose(page, "Show the plan");
    assert.equal(await dialog.locator(".plan span").textContent(), "The source needs the right to build images.");
    assert.deepEqual(await violations(page), []);
    await dialog.getByRole("button", { name: "Allow and plan again" }).click();
    await shows(dialog, "Fizz builds web, worker");
    await page.keyboard.press("Escape");
    assert.ok(await page.getByLabel("Allow it to build").isChecked());
  });

  it("shows what a queued version waits for, and warns before it ends the wait", async () => {
    await up("ledger", ledger("one", "echo created the table"), "--wait");
    // The command waits for its migration, and fails with it.
    const update = (...version) => up("ledger", ledger(...version), "-d").catch(() => undefined);
    const updates = [update("two", "echo copying rows; sleep 3600")];
    await visit(page, "/projects/ledger/versions/2");
    await stage(page, "Migrating: in progress");
    await page
      .getByRole("group", { name: /^Output: Migration/ })
      .getByText("copying rows")
      .waitFor();
    updates.push(update("three", "echo no such column; exit 3"));
    await visit(page, "/projects/ledger");
    await stage(page, "Queued: in progress");
    assert.deepEqual(
      await page
        .getByRole("article", { name: "Site" })
        .getByText(/^Version/)
        .allTextContents(),
      ["Version 1"],
    );
    await screenshot(page, "queued");
    const dialog = await choose(page, "Interrupt the migration");
    assert.match(await dialog.textContent(), /can leave the database half changed/);
    await confirm(dialog);
    await Promise.all(updates);
  });

  it("shows the last lines of a failed version with its problem, and rolls back", async () => {
    const problems = page.getByRole("list", { name: "Problems" });
    await problems.getByRole("figure").getByText("no such column").first().waitFor();
    assert.equal(await problems.locator(".command").count(), 0);
    assert.deepEqual(await violations(page), []);
    await screenshot(page, "problem");
    await problems.getByRole("link", { name: "Version 3" }).first().click();
    await stage(page, "Migrating: failed");
    await page.locator("section", { hasText: "What has failed" }).getByText("no such column").waitFor();
    assert.deepEqual(await violations(page), []);
    await screenshot(page, "failed-version");

    await page.goBack();
    await problems.getByRole("button", { name: "Roll back ledger to version 1" }).first().click();
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Run the migrations").check();
    await shows(dialog, "fizz rollback ledger 1 --run-migrations");
    await dialog.getByLabel("Run the migrations").uncheck();
    await dialog.getByText("--run-migrations").waitFor({ state: "detached" });
    const [sent] = await Promise.all([
      page.waitForRequest((it) => it.url().endsWith("/rollback") && !it.postDataJSON().dry_run),
      confirm(dialog),
    ]);
    assert.equal(sent.postDataJSON().run_migrations, undefined);
    assert.equal(sent.headers()["fizz-yes"], "true");
    await version(page, /^Version 4 serving.*Rollback to 1.*Deployed/);
    await fizz("-p", "ledger", "down");
  });

  if (isDeep) {
    it("runs a job now, restarts one replica, and stops, starts and removes a project", async () => {
      await visit(page, "/projects/notes/report");
      await shows(page, "Next run");
      await confirm(await choose(page, "Run now: report"));
      await page.getByRole("row", { name: /^notes-report-run.*Completed/ }).waitFor();

      await visit(page, "/projects/blog/site");
      const dialog = await choose(page, "Restart blog-site-2");
      assert.match(await dialog.textContent(), /restarts 1 container: blog-site-2/);
      await confirm(dialog);

      await visit(page, "/projects/notes");
      await confirm(await choose(page, "Stop notes"));
      await page.getByRole("row", { name: /^app Stopped/ }).waitFor();
      await confirm(await choose(page, "Start notes"));
      await page.getByRole("row", { name: /^app Ready/ }).waitFor();
      await confirm(await choose(page, "Remove notes"));
      await shows(page, "No version is deployed");
      await page.getByRole("link", { name: "Source", exact: true }).click();
      await confirm(await choose(page, "Disconnect the source of notes"));
      await shows(page, "This project is not deployed");
      await visit(page, "/audit?project=blog");
      await page.locator(".audit", { hasText: /laptop.*Restart blog.*index=2/ }).waitFor();
    });

    it("silences a problem, and runs its job again", async () => {
      await up(
        "batch",
        { services: { load: { image: IMAGE, command: ["false"], "x-fizz": { job: { retries: 0 } } } } },
        "-d",
      );
      await visit(page, "/");
      await confirm(await choose(page, "Silence batch/load"));
      await shows(page, "silenced until");
      await confirm(await choose(page, "Unsilence batch/load"));
      await confirm(await choose(page, "Run now: load"));
      await fizz("-p", "batch", "down");
    });

    it("creates, rotates and removes a secret", async () => {
      await visit(page, "/projects/blog?tab=variables");
      for (const verb of ["Create", "Rotate"]) {
        await page.getByPlaceholder("name").fill("api_key");
        await page.getByLabel("Its new value").fill(`${verb}-1234`);
        await confirm(await choose(page, verb));
        await page.getByRole("row", { name: /^api_key blog/ }).waitFor();
      }
      await confirm(await choose(page, "Remove the secret api_key"));
      await shows(page, "No secrets");
    });

    it("backs up and restores a volume, and reverts the restore", async () => {
      const inDatabase = (script) => fizz("-p", "shop", "exec", "-T", "db", "sh", "-c", script).catch(() => "");
      await visit(page, "/data");
      await page.getByRole("link", { name: "shop_data" }).click();
      await page.getByRole("row", { name: /^shop_data .* KiB/ }).waitFor();
      let dialog = await choose(page, "Back up shop_data");
      assert.match(await dialog.textContent(), /pauses 1 container: shop-db-1/);
      await confirm(dialog);
      await inDatabase("touch /data/later");
      await assert.rejects(fizz("volume", "restore", "shop_data"), /in use by shop-db-1/);

      // The tab is closed as soon as the download has its volume.
      const tab = await openConsole(browser, server);
      await visit(tab, "/data/copies?name=shop_data");
      dialog = await choose(tab, /^Restore the backup/);
      assert.match(await dialog.textContent(), /restarts 1 container: shop-db-1/);
      await dialog.locator("button.primary").click();
      await waitUntil("the restore has begun", async () => (await fizz("volume", "ls")).includes("shop_data.before-"));
      await tab.close();
      await waitUntil("the database runs with the backup", async () => (await inDatabase("ls /data")) === "table");
      await waitUntil("only the previous data is left beside it", async () => (await volumes("shop")).length === 2);
      await visit(page, "/data/copies?name=shop_data");
      await confirm(await choose(page, /^Revert to shop_data/));
      await waitUntil("the later file is back", async () => (await inDatabase("ls /data")).includes("later"));
    });

    it("deletes exactly the volumes that the plan of a removal names", async () => {
      const mounting = (...names) => ({ app: service({ volumes: names.map((it) => `${it}:/${it}`) }, "touch /*/row") });
      await up(
        "wiki",
        { services: mounting("pages", "dropped", "lent"), volumes: { pages: {}, dropped: {}, lent: {} } },
        "--wait",
      );
      await up("wiki", { services: mounting("pages", "lent"), volumes: { pages: {}, lent: {} } }, "--wait");
      const lent = { external: true, name: "wiki_lent" };
      await up("reader", { services: { app: service({ volumes: ["lent:/lent:ro"] }) }, volumes: { lent } }, "--wait");
      await visit(page, "/projects/wiki");
      const dialog = await choose(page, "Remove wiki");
      await dialog.getByLabel("Also delete its volumes").check();
      await shows(page, "will be deleted");
      const planned = (await dialog.textContent()).match(/wiki_\w+(?= will be deleted)/g);
      assert.deepEqual(planned, ["wiki_dropped", "wiki_pages"]);
      await confirm(dialog);
      await shows(page, "This project is not deployed");
      await waitUntil("only the shared volume is left", async () => (await volumes("wiki")).join() === "wiki_lent");
      await fizz("-p", "reader", "down");
    });

    it("moves a volume, and drains a node", async () => {
      await visit(page, "/data");
      const location = async () => (await json("-p", "shop", "ps", "db"))[0]?.node_name;
      const target = (await location()) === "b" ? "c" : "b";
      const dialog = await choose(page, "Move shop_data");
      await dialog.getByRole("combobox").selectOption(target);
      await confirm(dialog);
      await waitUntil("the database has moved", async () => (await location()) === target);
      await visit(page, "/nodes");
      await confirm(await choose(page, "Drain node a"));
      await page.getByRole("row", { name: /^a Draining 0 containers/ }).waitFor();
      await confirm(await choose(page, "Uncordon node a"));
      await fizz("rebalance");
    });
  }

  it("shows a neighbour as soon as it is invited", async () => {
    await visit(page, "/nodes");
    await fizz("federation", "invite", "paris");
    await page.getByRole("row", { name: /paris.*Invited/ }).waitFor();
    await fizz("federation", "rm", "paris");
  });

  it("has no serious violation of accessibility, and fits on a phone", async () => {
    const forms = [
      [DESKTOP, "light"],
      [PHONE, "dark"],
      ...(isDeep
        ? [
            [DESKTOP, "dark"],
            [PHONE, "light"],
          ]
        : []),
    ];
    for (const path of isDeep
      ? VIEWS
      : ["/", "/projects/shop", "/projects/shop/versions/latest", "/projects/shop/web", "/logs"]) {
      await visit(page, path);
      for (const [viewport, colorScheme] of forms) {
        await page.setViewportSize(viewport);
        await page.emulateMedia({ colorScheme });
        await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
        assert.deepEqual(await violations(page), [], `${path} ${viewport.width} ${colorScheme}`);
        assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${path} is too wide`);
      }
    }
    await page.setViewportSize(DESKTOP);
  });

  it("is published only at a host of its own, and never for administrators", async () => {
    await assert.rejects(fizz("console", "publish", "shop.example.test"), /shop\/web has a route/);
    await fizz("console", "publish", HOST);
    const squatter = service({ "x-fizz": { http: [{ host: HOST, path: "/v1", port: 80 }] } });
    await assert.rejects(up("other", { services: { squatter } }, "-d"), /the console is published at/);
    const [guest, code] = await openPublished();
    await assert.rejects(fizz("console", "login", code, "--role", "deploy"), /no role above `read`/);
    await guest.getByLabel("Or use an access token").fill(await createToken("root", "--role", "admin"));
    await guest.getByRole("button", { name: "Sign in" }).click();
    await shows(guest, "accepts no role above");
    assert.deepEqual(await violations(guest), []);

    await guest.getByLabel("Or use an access token").fill(await createToken("viewer", "--role", "read"));
    await guest.getByRole("button", { name: "Sign in" }).click();
    await shows(guest, "viewer · read");
    for (const path of [
      "/projects/shop",
      "/projects/shop/versions/1",
      "/projects/shop/web",
      "/containers",
      "/nodes",
      "/data",
    ]) {
      await visit(guest, path);
      await shows(guest, "viewer · read");
      assert.equal(await guest.locator("main button:not(.plain), main a[href$=terminal]").count(), 0, path);
    }
    await fizz("access", "revoke", "viewer");
    await shows(guest, "The access token was revoked");
    await guest.close();
  });

  it("gives an approved code at most the approver's rights, and only while the approver has them", async () => {
    await fizz("console", "publish", HOST, "--max-role", "deploy");
    const token = file("team", await createToken("team", "--role", "deploy", "--project", "shop", "--ttl", "1h"));
    const asTeam = (...words) =>
      run("env", `FIZZ_TOKEN_FILE=${token}`, "fizz", "--host", `https://${machines[2].address}`, ...words);
    const [guest, code] = await openPublished();
    await assert.rejects(asTeam("console", "login", code, "--project", "sh*"), /only for `shop`/);
    await asTeam("console", "login", code, "--role", "deploy");
    const [approver, login] = await json("access", "ls").then((all) =>
      [/^team/, /^console-/].map((name) => all.find((it) => name.test(it.name))),
    );
    assert.deepEqual([login.projects, login.expires_ms], [["shop"], approver.expires_ms]);
    assert.equal(login.person, "team");
    await shows(guest, "team · deploy");
    for (const path of ["/", "/projects", "/containers", "/logs", "/timeline?all=true"]) {
      await visit(guest, path);
      await guest.locator("main").getByText("shop").locator("visible=true").first().waitFor();
      assert.doesNotMatch(await guest.locator("main").textContent(), /blog|private words/, path);
    }
    await visit(guest, "/projects/shop/db");
    await confirm(await choose(guest, "Restart db"));
    await waitUntil("the audit trail has the restart", async () =>
      /team \(console\).*action=restart/.test(await fizz("audit")),
    );
    await visit(guest, "/projects/shop?tab=variables");
    await guest.getByPlaceholder("name").fill("mail_key");
    await guest.getByLabel("Its new value").fill(KEY);
    assert.equal(await guest.getByLabel("Its new value").inputValue(), KEY);
    await confirm(await choose(guest, "Create"));
    await guest.getByRole("row", { name: /^mail_key shop/ }).waitFor();
    await fizz("access", "revoke", "team");
    await shows(guest, "The login is not approved, or has ended");
    assert.deepEqual(guest.errors, []);
    await guest.close();
  });

  it("opens all hosts of a preview with one login, and lists the previews of a project", async (test) => {
    const forge = await startForge("wiki");
    test.after(() => forge.stop());
    // Any node may load the repository, and an untrusted source does not see the cluster's images.
    const archive = file("base.tar", "");
    await lab("exec", "c", "--", "docker", "save", "--output", archive, IMAGE);
    for (const node of ["a", "b"]) await lab("exec", node, "--", "docker", "load", "--input", archive);
    const files = (text) => {
      const http = ["wiki.example.test", "api.wiki.example.test"].map((host) => ({ host, port: 80 }));
      const web = service({ "x-fizz": { http } }, `echo ${text} > /www/page.html`);
      return { "compose.yaml": JSON.stringify({ services: { web } }) };
    };
    await forge.push("Begin", files("real"));
    await forge.branch("feature/<b>new");
    await forge.push("Try a new page", files("draft"));
    const previews = ["--previews", "feature/*", "--preview-domain", "preview.example.test"];
    await fizz("git", "add", forge.url, "--branch", "main", ...previews);
    const hosts = async () => (await json("git", "previews", "wiki"))[0]?.hosts ?? [];
    await waitUntil("the preview has its hosts", async () => (await hosts()).length === 2);
    const [main, api] = await hosts();
    const address = `https://${main}/page.html?from=commit`;
    await waitUntil(
      "the proxy asks for a login",
      async () => (await fetchFromLab(address).catch(() => ({}))).status === 302,
    );

    const guest = await newPage(browser);
    await guest.goto(address);
    await fizz(...(await guest.getByText("fizz console login").textContent()).split(" ").slice(1), "--project", "wiki");
    await guest.waitForURL(address);
    await shows(guest, "draft");
    const login = (await json("access", "ls")).find((it) => it.projects[0] === "wiki");
    assert.ok(login.person);
    await guest.goto(`https://${HOST}/projects/wiki`);
    await guest.getByRole("row", { name: new RegExp(`feature/<b>new ${main} .* Try a new page`) }).waitFor();
    await screenshot(guest, "previews");
    assert.deepEqual(await violations(guest), []);
    const response = await guest.goto(`https://${api}/page.html`);
    assert.deepEqual([response.request().redirectedFrom(), await response.text()], [null, "draft\n"]);

    await fizz("access", "revoke", login.name);
    await waitUntil("the preview asks for a login again", async () => (await guest.goto(address)).url().includes(HOST));
    await guest.close();
    await fizz("git", "rm", "wiki");
    await fizz("-p", "wiki", "down");
  });

  it("ends a login at sign-out, when the highest role is lowered, and when the host changes", async () => {
    const logins = async () => (await fizz("access", "ls", "-q")).match(/^console-/gm) ?? [];
    const [guest] = await openPublished();
    const logIn = async (...options) => {
      await fizz(...(await guest.getByText("fizz console login").textContent()).split(" ").slice(1), ...options);
      await shows(guest, "Live from");
      assert.equal((await logins()).length, 1);
    };
    await logIn();
    await guest.getByRole("button", { name: "Sign out" }).click();
    await waitUntil("the login has ended", async () => (await logins()).length === 0);
    await shows(guest, "Sign in to Fizz");
    await logIn("--role", "deploy");
    await fizz("console", "publish", HOST, "--max-role", "read");
    assert.deepEqual(await logins(), []);
    await shows(guest, "Sign in to Fizz");
    await logIn();
    assert.match(await fizz("http", "ls"), /console\.example\.test.*_fizz\/console/);
    await fizz("console", "publish", "other.example.test");
    assert.deepEqual(await logins(), []);
    await guest.close();
    await fizz("console", "unpublish");
  });

  it("continues from another node when the serving one is killed", async () => {
    await visit(page, "/");
    await shows(page, "Live from a");
    await page
      .getByRole("article", { name: "Node a" })
      .getByRole("link", { name: /^shop.*web/ })
      .first()
      .waitFor();
    await page.evaluate(() => (window.isSamePage = true));
    await Promise.all([shows(page, "No node is responding"), lab("kill", "a")]);
    await shows(page, "Live from b");
    await shows(page, "It can't reach a");
    await page.locator(".node.alive [data-slot^='shop/web/']", { hasText: "Healthy" }).nth(2).waitFor();
    assert.ok(await page.evaluate(() => window.isSamePage));
    assert.deepEqual(await violations(page), []);
  });

  it("has thrown no exception, and violated no policy", () => assert.deepEqual(page.errors, []));
});
