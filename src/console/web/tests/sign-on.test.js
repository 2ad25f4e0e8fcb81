// A team signs in to the published console and to a preview with Gitea, as in docs/guide/single-sign-on.md.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { choose, confirm, launch, newPage, screenshot, violations, visit } from "./browser.js";
import { fetchFromLab, startForge } from "./forge.js";
import { GITEA, signInAtGitea, startGitea } from "./gitea.js";
import { HOST, IMAGE, file, fizz, folder, json, lab, machines, prepare, run, service, waitUntil } from "./lab.js";

const CONSOLE = `https://${HOST}`;
const GROUP = "group:shop:owners";

/** A CGI program that shows all that the branch's code learns from a request. */
const SHOW_REQUEST = String.raw`mkdir /www/cgi-bin; printf '#!/bin/sh\necho; echo draft; env' > /www/cgi-bin/page; chmod +x /www/cgi-bin/page`;

const shows = (page, text) => page.getByText(text).first().waitFor();
const button = (page) => page.getByRole("button", { name: "Sign in with Gitea" });
const authorize = (page) => page.getByRole("button", { name: "Authorize Application" }).click();
const credentialOf = (page) => page.evaluate(() => localStorage.getItem("fizz-credential"));

/** Waits until all nodes print the same for a command. */
function waitForAllNodes(...words) {
  return waitUntil(`all nodes agree about ${words.join(" ")}`, async () => {
    const outputs = machines.map(({ host }) => run("fizz", "--host", host, ...words).catch(() => ""));
    return new Set(await Promise.all(outputs)).size === 1;
  });
}

async function map(...words) {
  await fizz("console", "mapping", ...words);
  await waitForAllNodes("console", "mapping", "ls");
}

describe("a team with an identity provider", () => {
  let browser, forge, gitea, client, ada, preview;

  async function open(url = CONSOLE) {
    const page = await newPage(browser);
    await waitUntil("the console is served", async () => (await page.goto(url).catch(() => null))?.ok());
    return page;
  }

  async function deployWithPreview() {
    // Any node may load the repository, and an untrusted source does not see the cluster's images.
    const archive = file("base.tar", "");
    await lab("exec", "c", "--", "docker", "save", "--output", archive, IMAGE);
    for (const node of ["a", "b"]) await lab("exec", node, "--", "docker", "load", "--input", archive);
    const files = (script) => {
      const keys = { environment: { WORD: "${WORD:-}" }, deploy: { update_config: { monitor: "100ms" } } };
      const web = service({ ...keys, "x-fizz": { http: [{ host: "shop.example.test", port: 80 }] } }, script);
      return { "compose.yaml": JSON.stringify({ services: { web } }) };
    };
    forge = await startForge("shop");
    await forge.push("Begin", files("true"));
    await forge.branch("feature/new");
    await forge.push("Try a new page", files(SHOW_REQUEST));
    const previews = ["--previews", "feature/*", "--preview-domain", "preview.example.test"];
    await fizz("git", "add", forge.url, "--branch", "main", ...previews);
    const host = async () => (await json("git", "previews", "shop"))[0]?.hosts[0];
    await waitUntil("the preview has its host", host);
    preview = `https://${await host()}/cgi-bin/page?from=commit`;
    await waitUntil("it asks for a login", async () => (await fetchFromLab(preview).catch(() => ({}))).status === 302);
  }

  before(async () => {
    await prepare();
    await fizz("console", "publish", HOST, "--max-role", "deploy");
    gitea = await startGitea(["Ada", "bob"]);
    await gitea.post("orgs", { username: "shop" });
    const application = { name: "Fizz", redirect_uris: [`${CONSOLE}/sign-in/callback`], confidential_client: true };
    client = await gitea.post("user/applications/oauth2", application);
    await deployWithPreview();
    browser = await launch();
  });

  after(async () => {
    await browser?.close();
    await gitea?.stop();
    forge?.stop();
  });

  it("adds the provider once its certificate is trusted, and keeps the secret to itself", async () => {
    const add = ["console", "provider", "add", `${GITEA}/`, "--client-id", client.client_id, "--name", "Gitea"];
    const secret = file("client-secret", `${client.client_secret}\n`);
    await assert.rejects(fizz(...add, secret), /can't reach the identity provider.*certificate/);
    await assert.rejects(fizz(...add, client.client_secret), ({ stderr }) => /^error: the file with/.test(stderr));
    const output = await fizz(...add, secret, "--root", join(folder, "ca.pem"));
    assert.match(output, /Redirect URI: +https:\/\/console\.example\.test\/sign-in\/callback/);
    assert.match(output, /Scopes: +openid email profile groups/);
    await waitForAllNodes("console", "provider", "show");
    assert.ok(!`${output} ${await fizz("audit", "-o", "json")}`.includes(client.client_secret));
    await map("add", GROUP, "--role", "deploy", "--project", "shop");
  });

  it("follows a link to a preview through the provider, and gives the branch no credential", async () => {
    ada = await open(preview);
    await button(ada).waitFor();
    assert.deepEqual(await violations(ada), []);
    await screenshot(ada, "sign-in");
    // The browser is connected to node b. Node a finishes what b has started.
    await ada.route(`${CONSOLE}/v1/console/sign-in/finish`, async (route) => {
      const { status, text } = await fetchFromLab(route.request().url(), {
        node: machines[0],
        method: "POST",
        body: route.request().postData(),
      });
      await route.fulfill({ status, contentType: "application/json", body: text });
    });
    await button(ada).click();
    await signInAtGitea(ada, "Ada");
    await authorize(ada);
    await ada.waitForURL(preview);
    await ada.unrouteAll();
    await waitUntil("the preview runs", async () => (await (await ada.goto(preview)).text()).includes("draft"));
    assert.doesNotMatch(await ada.content(), /fizz-login|COOKIE|AUTHORIZATION|code=|pass=/i);
    const [login] = await json("access", "ls");
    assert.deepEqual([login.person, login.by_name, login.projects], ["ada@example.test", "a", ["shop"]]);
  });

  it("names the person in the console, in the history and in the audit trail", async () => {
    await ada.goto(`${CONSOLE}/projects/shop?tab=variables`);
    await shows(ada, "ada@example.test · deploy");
    const body = JSON.stringify({ action: "stop" });
    const headers = { authorization: `Bearer ${await credentialOf(ada)}` };
    const foreign = await fetchFromLab(`${CONSOLE}/v1/deployments/blog/actions`, { method: "POST", headers, body });
    assert.equal(foreign.status, 403);
    await fizz("-p", "shop", "env", "set", "WORD=new");
    await visit(ada, "/projects/shop");
    await confirm(await choose(ada, "Roll back shop to version 1"));
    await waitUntil("the history names her", async () =>
      (await fizz("-p", "shop", "history")).includes("ada@example.test (console)"),
    );
    await waitUntil("the audit trail has her sign-in", async () =>
      /ada@example\.test \(console\).*sign-in\/finish/.test(await fizz("audit")),
    );
  });

  it("ends the login, its terminal and its pass when the mapping is removed", async () => {
    await ada.getByRole("row", { name: /^Version 3 serving.*Deployed/ }).waitFor();
    const replicas = () => json("-p", "shop", "ps", "web");
    await waitUntil("one container remains", async () => (await replicas()).length === 1);
    await visit(ada, "/projects/shop/web");
    await ada.getByRole("link", { name: "Terminal in shop-web-1" }).click();
    await ada.locator(".xterm-rows", { hasText: "#" }).waitFor();
    await ada.keyboard.type("sleep 4242\n");
    const isSleeping = async () => (await fizz("-p", "shop", "top")).includes("sleep 4242");
    await waitUntil("the command runs", isSleeping);
    await map("rm", GROUP);
    await shows(ada, "The login is not approved, or has ended");
    await waitUntil("the command has ended", async () => !(await isSleeping()));
    await waitUntil("the preview asks for a login", async () => (await ada.goto(preview)).url().includes(HOST));
    await button(ada).click();
    await shows(ada, "ada@example.test has no access to this console, and neither have the groups");
    assert.deepEqual(await violations(ada), []);
    await screenshot(ada, "sign-in-refused");
    await map("add", "ADA@example.test", "--role", "read");
    await button(ada).click();
    await ada.waitForURL(preview);
  });

  it("lets nobody in who declines, has no mapping, or brings another browser's link", async () => {
    const bob = await open(`${CONSOLE}//other.example.test/`);
    await button(bob).click();
    await signInAtGitea(bob, "bob");
    await bob.getByRole("button", { name: "Cancel" }).click();
    await shows(bob, "The identity provider has not signed you in");
    await button(bob).click();
    const callback = bob.waitForRequest((request) => request.url().startsWith(`${CONSOLE}/sign-in/callback?`));
    await authorize(bob);
    await shows(bob, "bob@example.test has no access to this console");
    assert.equal(bob.url(), `${CONSOLE}//other.example.test/`);
    const stranger = await open((await callback).url());
    await shows(stranger, "This sign-in has expired, or was started in another browser");
    assert.deepEqual([await credentialOf(bob), await credentialOf(stranger)], [null, null]);
    assert.deepEqual([...bob.errors, ...stranger.errors], []);
  });

  it("keeps logins and codes working while the provider is down", async () => {
    await gitea.stop();
    const guest = await open();
    await button(guest).click();
    await shows(guest, "Can't reach the identity provider");
    await fizz(...(await guest.getByText("fizz console login").textContent()).split(" ").slice(1));
    await shows(guest, "Live from");
    await ada.goto(CONSOLE);
    await shows(ada, "ada@example.test · read");
    await fizz("console", "provider", "rm");
    await shows(ada, "The login is not approved, or has ended");
    await visit(guest, "/projects");
    assert.deepEqual([...ada.errors, ...guest.errors], []);
  });
});
