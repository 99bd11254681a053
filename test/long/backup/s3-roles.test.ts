/** Runs AWS's credential provider against a local server that acts as IMDS, STS and S3. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, beforeEach, test, type TestContext } from "node:test";
import { S3Store } from "#src/backup/storage/s3-store.ts";

const LIFETIME_MS = 3_600_000;
const ROLES_PATH = "/latest/meta-data/iam/security-credentials/";

const home = mkdtempSync(join(tmpdir(), "gramme-roles-"));
const tokenFile = join(home, "token");
let issuedCount = 0;

function issueCredentials(name: string): Record<string, string> {
  issuedCount++;
  return {
    AccessKeyId: `${name}-${issuedCount}`,
    SecretAccessKey: "secret",
    Token: `session-${issuedCount}`,
    Expiration: new Date(Date.now() + LIFETIME_MS).toISOString(),
  };
}

function xml(name: string, content: string): string {
  return `<${name}>${content}</${name}>`;
}

function assumeRole(token: string): [status: number, body: string] {
  if (token === "revoked") {
    const error = xml("Code", "AccessDenied") + xml("Message", "Not authorized");
    return [403, xml("ErrorResponse", xml("Error", error))];
  }
  const fields = Object.entries(issueCredentials(token)).map(([name, value]) => {
    return xml(name === "Token" ? "SessionToken" : name, value);
  });
  const result = xml("AssumeRoleWithWebIdentityResult", xml("Credentials", fields.join("")));
  return [200, xml("AssumeRoleWithWebIdentityResponse", result)];
}

/** The content of every S3 object is the access key and the session token of the request. */
function respond({ url, headers }: IncomingMessage, body: string): [status: number, body: string] {
  if (url === "/") return assumeRole(new URLSearchParams(body).get("WebIdentityToken")!);
  if (url === "/latest/api/token") return [200, "imds-token"];
  if (url === ROLES_PATH) return [200, "backup"];
  if (url === `${ROLES_PATH}backup`) return [200, JSON.stringify(issueCredentials("instance"))];
  const key = /Credential=([^/]+)/.exec(headers.authorization ?? "")?.[1];
  if (key === undefined) return [404, ""];
  return [200, `${key} ${String(headers["x-amz-security-token"])}`];
}

const server = createServer((request, response) => {
  void text(request).then((received) => {
    const [status, body] = respond(request, received);
    response.writeHead(status, { connection: "close" }).end(body);
  });
});
await once(server.listen(0, "127.0.0.1").unref(), "listening");
const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
after(() => rmSync(home, { recursive: true }));

beforeEach(() => {
  issuedCount = 0;
  // The provider must not find the credentials of the person who runs the tests.
  for (const name of Object.keys(process.env)) {
    if (name.startsWith("AWS_")) delete process.env[name];
  }
  Object.assign(process.env, {
    HOME: home,
    AWS_ENDPOINT_URL: endpoint,
    AWS_EC2_METADATA_SERVICE_ENDPOINT: endpoint,
  });
});

function useWebIdentity(token: string): void {
  writeFileSync(tokenFile, token);
  process.env["AWS_WEB_IDENTITY_TOKEN_FILE"] = tokenFile;
  process.env["AWS_ROLE_ARN"] = "arn:aws:iam::123456789012:role/backup";
}

function expireCredentials(t: TestContext): void {
  const later = Date.now() + 2 * LIFETIME_MS;
  t.mock.method(Date, "now", () => later);
}

function newStore(): S3Store {
  return new S3Store("s3://backups/shop", process.env);
}

async function credentialsOf(store: S3Store): Promise<string> {
  return Buffer.from((await store.get("object"))!).toString();
}

test("S3 roles: the credentials of an instance role are cached and renewed", async (t) => {
  const store = newStore();
  assert.equal(await credentialsOf(store), "instance-1 session-1");
  assert.equal(await credentialsOf(store), "instance-1 session-1");
  expireCredentials(t);
  assert.equal(await credentialsOf(store), "instance-2 session-2");
});

test("S3 roles: a web identity is renewed with the current token file", async (t) => {
  useWebIdentity("first");
  const store = newStore();
  assert.equal(await credentialsOf(store), "first-1 session-1");
  useWebIdentity("rotated");
  expireCredentials(t);
  assert.equal(await credentialsOf(store), "rotated-2 session-2");
});

test("S3 roles: keys in the environment take precedence, and must be complete", async () => {
  process.env["AWS_ACCESS_KEY_ID"] = "key";
  await assert.rejects(newStore().list(), { problem: "usage", remedy: /AWS_SECRET_ACCESS_KEY/ });
  Object.assign(process.env, { AWS_SECRET_ACCESS_KEY: "secret", AWS_SESSION_TOKEN: "session" });
  assert.equal(await credentialsOf(newStore()), "key session");
  assert.equal(issuedCount, 0);
});

test("S3 roles: a missing or rejected role is a usage error", async () => {
  process.env["AWS_EC2_METADATA_DISABLED"] = "true";
  await assert.rejects(newStore().list(), { problem: "usage", remedy: /instance role/ });
  useWebIdentity("revoked");
  await assert.rejects(newStore().list(), { problem: "usage", message: /Not authorized$/ });
});
