// A Git server with one repository, which reports pushes to a webhook.

import { spawn } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { request } from "node:https";
import { dirname, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { folder, machines, run } from "./lab.js";

const root = join(folder, "forge");

/** Answers a request with `git http-backend`, which is a CGI program. */
async function serve(incoming, response) {
  const { pathname, search } = new URL(incoming.url, "http://forge");
  const env = {
    PATH: process.env.PATH,
    GIT_PROJECT_ROOT: root,
    GIT_HTTP_EXPORT_ALL: "1",
    GIT_PROTOCOL: incoming.headers["git-protocol"],
    REQUEST_METHOD: incoming.method,
    PATH_INFO: pathname,
    QUERY_STRING: search.slice(1),
    CONTENT_TYPE: incoming.headers["content-type"],
    HTTP_CONTENT_ENCODING: incoming.headers["content-encoding"],
  };
  const backend = spawn("git", ["http-backend"], { env, stdio: ["pipe", "pipe", "ignore"] });
  incoming.pipe(backend.stdin);
  const output = await buffer(backend.stdout);
  const end = output.indexOf("\r\n\r\n");
  const lines = output.subarray(0, end).toString().split("\r\n");
  const { Status = "200", ...headers } = Object.fromEntries(lines.map((line) => line.split(": ")));
  response.writeHead(parseInt(Status), headers).end(output.subarray(end + 4));
}

/** Sends an HTTPS request to a host of the lab, and returns the status and the body of the response. */
export async function fetchFromLab(url, { body, node = machines[1], ...options } = {}) {
  const { host, pathname, search } = new URL(url);
  const target = { host: node.address, servername: host, path: pathname + search, agent: false };
  const headers = { host, ...options.headers };
  const sent = request({ ...target, ...options, headers, ca: readFileSync(join(folder, "ca.pem")) }).end(body);
  const [response] = await once(sent, "response");
  return { status: response.statusCode, text: String(await buffer(response)) };
}

export async function startForge(name) {
  const repository = join(root, `${name}.git`);
  const git = (...words) =>
    run("git", "-C", repository, "-c", "user.name=Ada", "-c", "user.email=ada@example.test", ...words);
  mkdirSync(repository, { recursive: true });
  await git("init", "--initial-branch=main");
  const server = createServer(serve).listen(0, machines[2].address);
  await once(server, "listening");
  const forge = {
    url: `http://${machines[2].address}:${server.address().port}/${name}.git`,
    /** Its `url` and `secret`, once a user has entered them. */
    webhook: undefined,
    /** Later pushes go to this new branch. */
    branch: (name) => git("switch", "--create", name),
    async push(message, files) {
      for (const [path, text] of Object.entries(files)) {
        mkdirSync(dirname(join(repository, path)), { recursive: true });
        const isProgram = Buffer.isBuffer(text) || text.startsWith("#!");
        writeFileSync(join(repository, path), text, { mode: isProgram ? 0o755 : 0o644 });
      }
      await git("add", ".");
      await git("commit", "-m", message);
      if (!forge.webhook) return;
      const signature = createHmac("sha256", forge.webhook.secret).update("{}").digest("hex");
      const headers = { "x-hub-signature-256": `sha256=${signature}` };
      const { status } = await fetchFromLab(forge.webhook.url, { method: "POST", headers, body: "{}" });
      if (status !== 202) throw new Error(`the webhook has answered with status ${status}`);
    },
    stop: () => server.close().closeAllConnections(),
  };
  return forge;
}
