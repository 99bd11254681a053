/** Serves a folder as a plain web server would, below a path. */
import { once } from "node:events";
import { readFile } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { mediaTypeOf } from "#src/cli/dev/playground-files.ts";

export const BASE_PATH = "/site/";

/** Returns the URL of the folder. The server does not keep the process alive. */
export async function serveFolder(folder: string): Promise<string> {
  const server = createServer(({ url = "" }, response) => {
    if (!url.startsWith(BASE_PATH)) return void response.writeHead(404).end();
    const path = url.replace(/\/$/, "/index.html").slice(BASE_PATH.length);
    readFile(join(folder, path), (error, content) => {
      response.writeHead(error ? 404 : 200, { "content-type": mediaTypeOf(path) });
      response.end(content);
    });
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE_PATH}`;
}
