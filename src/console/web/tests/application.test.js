// A team without root runs an application with a Dockerfile and `./data` from the published console.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, it } from "node:test";
import { choose, confirm, launch, newPage, screenshot, stage, violations, visit } from "./browser.js";
import { fetchFromLab, startForge } from "./forge.js";
import { HOST, addAuthority, fizz, lab, machines, run, waitUntil } from "./lab.js";

const SITE = "guestbook.example.test";

const COMPOSE_FILE = `
services:
  web:
    build: .
    environment: {GREETING: "\${GREETING:?}"}
    volumes: [./data:/data]
    stop_signal: SIGKILL
    healthcheck: {test: [CMD, test, -x, /app/cgi-bin/guests], interval: 1s, retries: 2}
    deploy: {update_config: {monitor: 1s}}
    x-fizz:
      http: [{host: ${SITE}, port: 8080}]
`;

const DOCKERFILE = `FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
COPY guests /app/cgi-bin/
RUN echo "compiled $((6 * 7)) files"
CMD ["httpd", "-f", "-p", "8080", "-h", "/app"]
`;

/** A CGI program that greets all guests. A query adds one. */
const GUESTS = `#!/bin/sh
printf 'Content-Type: text/plain\\n\\n'
echo "$QUERY_STRING" >> /data/guests
echo "$GREETING" $(cat /data/guests)
`;

async function siteShows(query = "") {
  return (await fetchFromLab(`https://${SITE}/cgi-bin/guests${query}`).catch(() => ({ text: "" }))).text.trim();
}

describe("a team without root", () => {
  let browser, page, forge;

  const version = (pattern) => page.getByRole("row", { name: pattern }).waitFor();
  const output = (name) => page.getByRole("group", { name });
  const greets = (text) => waitUntil(`the site shows "${text}"`, async () => (await siteShows()) === text);

  async function logIn(...options) {
    const guest = await newPage(browser);
    await waitUntil("the console is served", async () =>
      (await guest.goto(`https://${HOST}/`).catch(() => null))?.ok(),
    );
    const code = (await guest.locator(".command code").textContent()).split(" ").at(-1);
    await screenshot(guest, "login");
    await fizz("console", "login", code, "--role", "deploy", "--project", "guestbook", ...options);
    await guest.getByText("Live from").waitFor();
    return guest;
  }

  async function push(message, files) {
    await forge.push(message, files);
    await fizz("git", "sync", "guestbook", "--detach");
  }

  before(async () => {
    // The nodes of a lab would share this machine's /srv.
    for (const { name } of machines) await lab("exec", name, "--", "mount", "-t", "tmpfs", "tmpfs", "/srv");
    await addAuthority();
    await fizz("console", "publish", HOST, "--max-role", "deploy");
    forge = await startForge("guestbook");
    await forge.push("Greet the guests", {
      "compose.yaml": COMPOSE_FILE,
      Dockerfile: DOCKERFILE,
      ".dockerignore": "README.md",
      busybox: readFileSync(await run("sh", "-c", "command -v busybox")),
      guests: GUESTS,
    });
    browser = await launch();
    page = await logIn("--allow", "build,data");
  });

  after(async () => {
    await browser?.close();
    forge?.stop();
  });

  it("deploys it once the source has both rights", async () => {
    await page.getByRole("link", { name: "New project" }).click();
    await page.getByLabel("Repository URL").fill(forge.url);
    await page.getByLabel("Variables").fill("GREETING=Hello # in English");
    assert.ok(await page.getByLabel("Trust it").isDisabled());
    const dialog = await choose(page, "Show the plan");
    await dialog.getByText("needs the right to build images and keep data in the project's directory.").waitFor();
    assert.deepEqual(await violations(page), []);
    await screenshot(page, "plan-without-rights");
    await dialog.getByRole("button", { name: "Allow and plan again" }).click();
    await dialog.getByText("Fizz builds web").waitFor();
    assert.match(await dialog.textContent(), /--allow build,data/);
    await page.keyboard.press("Escape");

    assert.ok(await page.getByLabel("Allow it to keep data").isChecked());
    assert.deepEqual(await violations(page), []);
    await screenshot(page, "new-repository");
    await confirm(await choose(page, "Show the plan"));
    await version(/^Version 1 serving.*Greet the guests.*Deployed/);
    await greets("Hello");
    assert.equal(await siteShows("?Ada"), "Hello Ada");
  });

  it("still sees the build after a commit that changes nothing", async () => {
    await push("Add a README", { "README.md": "A guestbook." });
    await page.getByRole("link", { name: "Source", exact: true }).click();
    await output("Output of the last attempt").getByText("Nothing has changed").waitFor();
    await screenshot(page, "source");
    await page.getByRole("link", { name: "Summary" }).click();
    await page.getByRole("article", { name: "Site" }).getByRole("link", { name: "Version 1" }).click();
    await output("Output: Build").getByText("compiled 42 files").waitFor();
    await page.goBack();
    for (const { host } of machines) {
      assert.match(
        await run("fizz", "--host", host, "git", "logs", "guestbook", "--version", "1"),
        /compiled 42 files/,
      );
    }
  });

  it("changes a variable", async () => {
    await page.getByRole("link", { name: "Variables" }).click();
    await page.getByLabel("Value of GREETING").fill("Welcome");
    await confirm(await choose(page, "Show the plan"));
    await page.getByRole("link", { name: "Summary" }).click();
    await version(/^Version 2 serving.*Add a README.*Changed variables: GREETING Deployed/);
    await greets("Welcome Ada");
    assert.equal(await siteShows("?Grace"), "Welcome Ada Grace");
  });

  it("rolls back, and keeps the data", async () => {
    const dialog = await choose(page, "Roll back guestbook to version 1");
    assert.match(
      await dialog.textContent(),
      /From\w{7} Add a README.*To\w{7} Greet the guests.*Changed variables: GREETING/,
    );
    assert.doesNotMatch(await dialog.textContent(), /sha256/);
    await confirm(dialog);
    await version(/^Version 3 serving.*Rollback to 1.*Deployed/);
    await version(/^Version 2 .*Rolled back/);
    await greets("Hello Ada Grace");
  });

  it("sees why a version has failed, and the output of its build", async () => {
    await push("Make the image smaller", { Dockerfile: `${DOCKERFILE}RUN rm -r /app/cgi-bin\n` });
    await version(/^Version 5 serving.*Rollback to 3.*Deployed/);
    await version(/^Version 4 .*Make the image smaller.*health.*Failed/);
    assert.deepEqual(await violations(page), []);
    await screenshot(page, "versions");
    await page.getByRole("table").getByRole("link", { name: "Version 4" }).click();
    await stage(page, "Replacing: failed");
    await page.locator("summary", { hasText: "Build" }).click();
    await output("Output: Build").getByText("RUN rm -r").first().waitFor();
    assert.deepEqual(await violations(page), []);
    await screenshot(page, "version");
    await greets("Hello Ada Grace");
  });

  it("gives a source the right that a commit needs, from its problem", async () => {
    await fizz("git", "add", forge.url, "-p", "guestbook", "--allow", "data", "--detach");
    await push("Keep the program", { Dockerfile: `${DOCKERFILE}RUN echo kept\n` });
    await visit(page, "/projects/guestbook/versions/latest");
    await stage(page, "Preparing: failed");
    await page
      .getByRole("list", { name: "Problems" })
      .getByText("The source needs the right to build images.")
      .waitFor();
    await screenshot(page, "refused-commit");
    await confirm(await choose(page, "Allow it to build images"));
    await page.getByRole("article", { name: "Site" }).getByText("Keep the program").waitFor();
    await version(/^Version 6 serving.*Deployed/);
  });

  it("is offered only what its login may do", async () => {
    const guest = await logIn();
    await visit(guest, "/projects/guestbook");
    await confirm(await choose(guest, "Sync the source of guestbook"));
    assert.equal(await guest.getByRole("button", { name: /^(Roll back|Deploy)/ }).count(), 0);
    await screenshot(guest, "summary-without-rights");
    await guest.getByRole("link", { name: "Variables" }).click();
    await guest.getByRole("row", { name: /^GREETING/ }).waitFor();
    await guest.getByText("--allow").first().waitFor();
    assert.equal(await guest.getByRole("textbox").count(), 0);
    await screenshot(guest, "variables-without-rights");
    await visit(guest, "/new");
    assert.ok(await guest.getByLabel("Allow it to build").isDisabled());
    assert.deepEqual(guest.errors, []);
  });

  it("has thrown no exception, and violated no policy", () => assert.deepEqual(page.errors, []));
});
