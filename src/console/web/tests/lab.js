// The lab of tests/console.sh, its projects, and the commands that a user runs against it.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

export const IMAGE = "fizz-examples/base:1";
export const HOST = "console.example.test";
export const MARKUP = "<script>alert(1)</script><img src=x onerror=alert(1)>";
export const TIMEOUT_MS = 300_000;

export const folder = mkdtempSync(join(tmpdir(), "files-"));

export async function run(program, ...words) {
  return (await promisify(execFile)(program, words, { maxBuffer: 64 << 20 })).stdout.trim();
}

export const lab = (...words) => run("fizz", "lab", ...words);
export const machines = JSON.parse(await lab("status", "-o", "json")).nodes;

/** Runs a command against node c, which no test kills. */
export const fizz = (...words) => run("fizz", "--host", machines[2].host, ...words);
export const json = async (...words) => JSON.parse(await fizz(...words, "-o", "json"));

export async function waitUntil(state, isReached) {
  for (const deadline = Date.now() + TIMEOUT_MS; !(await isReached()); await sleep(200)) {
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${state}`);
  }
}

export function file(name, contents) {
  writeFileSync(join(folder, name), contents, { mode: 0o600 });
  return join(folder, name);
}

export function up(name, project, ...options) {
  return fizz("-p", name, "-f", file(`${name}.yaml`, JSON.stringify(project)), "up", "--yes", ...options);
}

/** A service that runs a script, and then a web server. */
export function service(keys = {}, script = "true") {
  const command = ["sh", "-c", `${script}\nexec httpd -f -p 80 -h /www`];
  return { image: IMAGE, command, stop_signal: "SIGKILL", ...keys };
}

export function shop(release) {
  const web = {
    environment: { RELEASE: release },
    deploy: { replicas: 3, update_config: { monitor: "100ms", parallelism: 0 } },
    "x-fizz": { update: { canary: 1 }, http: [{ host: "shop.example.test", port: 80 }] },
  };
  const db = { volumes: ["data:/data"], deploy: { placement: { constraints: ["node.hostname != a"] } } };
  const backup = { to: join(folder, "backups"), secrets: { password: "password" } };
  return {
    services: {
      web: service(web, String.raw`echo "release $$RELEASE"; printf '${MARKUP} \033]0;title\007 \033[31mred\033[0m\n'`),
      db: service(db, "echo row > /data/table"),
    },
    volumes: { data: { "x-fizz": { backup } } },
    secrets: { password: { file: file("password", "correct-horse") } },
  };
}

/** A project with a migration. */
export function ledger(release, migration) {
  const web = {
    environment: { RELEASE: release },
    deploy: { update_config: { monitor: "100ms" } },
    "x-fizz": { pre_deploy: { service: "migrate" } },
  };
  const job = { command: ["sh", "-c", migration], "x-fizz": { job: { retries: 0 } } };
  return { services: { web: service(web), migrate: service(job) } };
}

export async function prepare() {
  await lab("exec", "c", "--", join(process.env.FIZZ_EXAMPLES, "images/build.sh"));
  await fizz("image", "push", IMAGE);
  await addAuthority();
}

/** Lets the cluster sign the certificates of the tests' hosts. */
export async function addAuthority() {
  const [certificate, key] = [join(folder, "ca.pem"), join(folder, "ca.key")];
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=Example";
  await run("openssl", ...request.split(" "), "-out", certificate, "-keyout", key);
  await fizz("cert", "add", certificate, key, "--authority", "example.test");
}

/** Creates 1,000 containers without starting them, as a small machine could not run them all. */
export function createMany() {
  const services = { many: service({ network_mode: "none", deploy: { replicas: 1000 } }) };
  return fizz("-p", "load", "-f", file("load.yaml", JSON.stringify({ services })), "create");
}

export async function createToken(name, ...options) {
  const token = await fizz("access", "create", name, ...options);
  for (const { host } of machines) {
    const names = async () => (await run("fizz", "--host", host, "access", "ls", "-q")).split("\n");
    await waitUntil("all nodes know the token", async () => (await names()).includes(name));
  }
  return token;
}

/** Starts `fizz console` with a context of all nodes, of which a is the first. */
export async function startConsole(token) {
  const env = { ...process.env, HOME: mkdtempSync(join(folder, "home-")), XDG_CONFIG_HOME: "" };
  const nodes = machines.flatMap((node) => ["--at", node.address]);
  const options = [...nodes, "--token-file", join(env.HOME, "token")];
  writeFileSync(options.at(-1), token, { mode: 0o600 });
  await promisify(execFile)("fizz", ["context", "create", "lab", ...options], { env });
  const child = spawn("fizz", ["console", "--context", "lab"], { env, stdio: ["pipe", "pipe", "ignore"] });
  const lines = createInterface(child.stdout);
  const nextLine = async () => (await once(lines, "line", { signal: AbortSignal.timeout(TIMEOUT_MS) }))[0];
  const { origin } = new URL(await nextLine());
  const newLink = () => (child.stdin.write("\n"), nextLine());
  return { origin, newLink, stop: () => child.kill() };
}
