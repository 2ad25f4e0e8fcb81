// A real Gitea as the identity provider, with a certificate from the lab's authority. FIZZ_TEST_GITEA is its program.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { folder, machines, run, waitUntil } from "./lab.js";

const PASSWORD = "password-of-all";
const root = join(folder, "gitea");
const address = machines[2].address;

export const GITEA = `https://${address}:3000`;

/** It runs as root, as everything in a lab does. */
const CONFIG = `
RUN_USER = root
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
PROTOCOL = https
HTTP_ADDR = ${address}
ROOT_URL = ${GITEA}/
CERT_FILE = ${root}/server.pem
KEY_FILE = ${root}/server.key
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
`;

function issueCertificate() {
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=Gitea";
  const extensions = ["-addext", `subjectAltName=IP:${address}`, "-addext", "basicConstraints=CA:FALSE"];
  const authority = ["-CA", join(folder, "ca.pem"), "-CAkey", join(folder, "ca.key")];
  const files = ["-out", join(root, "server.pem"), "-keyout", join(root, "server.key")];
  return run("openssl", ...request.split(" "), ...extensions, ...authority, ...files);
}

/** Sends a request to its API as a user. */
async function request(user, path, body) {
  const options = ["-fsS", "--noproxy", "*", "--cacert", join(folder, "ca.pem"), "-u", `${user}:${PASSWORD}`];
  if (body) options.push("--json", JSON.stringify(body));
  return JSON.parse(await run("curl", ...options, `${GITEA}/api/v1/${path}`));
}

/** Starts it with these users, whose addresses are at example.test. */
export async function startGitea(users) {
  const program = process.env.FIZZ_TEST_GITEA;
  assert.ok(program, "set FIZZ_TEST_GITEA to the path of Gitea's binary");
  mkdirSync(join(root, "data"), { recursive: true });
  writeFileSync(join(root, "app.ini"), CONFIG);
  await issueCertificate();
  const options = ["-w", root, "-c", join(root, "app.ini")];
  await run(program, ...options, "migrate");
  for (const user of users) {
    const account = `--username ${user} --password ${PASSWORD} --email ${user}@example.test`;
    await run(program, ...options, "admin", "user", "create", ...account.split(" "), "--must-change-password=false");
  }
  const server = spawn(program, [...options, "web"], { stdio: "ignore" });
  const exited = once(server, "exit");
  process.on("exit", () => server.kill("SIGKILL"));
  await waitUntil("Gitea responds", () => request(users[0], "version").catch(() => false));
  return {
    post: (path, body) => request(users[0], path, body),
    stop: () => (server.kill("SIGKILL"), exited),
  };
}

/** Fills in Gitea's forms in a browser that the console has sent there for the first time. */
export async function signInAtGitea(page, user) {
  await page.getByLabel("Username or Email Address").fill(user);
  await page.getByLabel("Password", { exact: true }).fill(PASSWORD);
  await page.getByRole("button", { name: "Sign In", exact: true }).click();
  await page.getByRole("button", { name: "Authorize Application" }).waitFor();
}
