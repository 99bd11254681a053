/** The health check of the image. It exits with 0 if the HTTP gateway on port 7480 is ready. */
import { once } from "node:events";
import { text } from "node:stream/consumers";

async function probe(scheme) {
  const { get } = await import(`node:${scheme}`);
  // The request stays in the container and has no token, so any certificate is acceptable.
  const options = { agent: false, rejectUnauthorized: false };
  const [response] = await once(get(`${scheme}://127.0.0.1:7480/readyz`, options), "response");
  process.stdout.write(await text(response));
  return response.statusCode === 200;
}

try {
  const isReady = await probe("http").catch(() => probe("https"));
  process.exitCode = isReady ? 0 : 1;
} catch (error) {
  process.stdout.write(`the HTTP gateway does not respond on port 7480: ${error.message}`);
  process.exitCode = 1;
}
