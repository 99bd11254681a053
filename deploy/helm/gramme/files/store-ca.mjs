/** Stores a new CA in a Secret, unless the Secret exists. Arguments: its name and the directory. */
import { readFileSync } from "node:fs";

const [name, directory] = process.argv.slice(1);
const account = (file) => {
  return readFileSync(`/var/run/secrets/kubernetes.io/serviceaccount/${file}`, "utf8").trim();
};
const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
const api = `https://${host.includes(":") ? `[${host}]` : host}:${port}`;
const data = Object.fromEntries(
  ["ca.crt", "ca.key"].map((file) => [file, readFileSync(`${directory}/${file}`, "base64")]),
);

const response = await fetch(`${api}/api/v1/namespaces/${account("namespace")}/secrets`, {
  method: "POST",
  headers: { authorization: `Bearer ${account("token")}`, "content-type": "application/json" },
  body: JSON.stringify({ apiVersion: "v1", kind: "Secret", metadata: { name }, data }),
});
// The response to a successful request contains the key, so it is never printed.
const body = await response.text();
if (response.status === 409) process.stdout.write(`keeping the CA in Secret ${name}\n`);
else if (response.ok) process.stdout.write(`stored a new CA in Secret ${name}\n`);
else throw new Error(`cannot create Secret ${name}: status ${response.status}: ${body}`);
