/** `gramme certs`: creates a certificate authority, and certificates for nodes and clients. */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { InvalidArgumentError, Option, type Command } from "commander";
import { checkNodeName } from "../../core/model/node-id.ts";
import { CLUSTER_ID_DEFAULT } from "../../server/config/node-settings.ts";
import {
  CertificateStoreError,
  createAuthority,
  createCertificate,
  type StoredKeyPair,
  type CertificateRequest,
} from "../../net/tls/certificate-store.ts";
import { subjectAltNames } from "../../net/tls/certificate-identity.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { capitalize, addExamples, durationOption, jsonFlag } from "../shared/flags.ts";
import { print, printJson, printStderr } from "../shared/output.ts";
import { addSubcommand } from "../shared/subcommands.ts";

interface IssueFlags {
  readonly ttl: number;
  readonly replace?: true;
}

const AUTHORITY_DAYS = 3_650;
const CERTIFICATE_DAYS = 365;
const DAYS_MAX = 36_500;
const DAY_MS = 24 * 60 * 60 * 1_000;
const HOSTS_DEFAULT = ["localhost", "127.0.0.1"];
const HOST = /^(?:\*\.)?[A-Za-z0-9_](?:[A-Za-z0-9._-]{0,251}[A-Za-z0-9_])?$/;

const EXTRA_HELP = `
A node is identified by its certificate, not by its address; see docs/reference/security.md. To
renew a certificate, create it again with --replace. Nodes reload it without a restart.

Exit codes: 0 success, 2 usage error or the file already exists, 5 a file cannot be read or
written.`;

export function defineCerts(command: Command): void {
  defineInit(addSubcommand(command, "init", "Create a certificate authority (CA) for a cluster"));
  defineNode(addSubcommand(command, "node", "Issue a node certificate"));
  defineClient(addSubcommand(command, "client", "Issue a client certificate"));
  defineShow(addSubcommand(command, "show", "Show a certificate's subject, issuer and expiry"));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme certs init certs", ""],
    ["gramme certs node certs --id n0", ""],
    ["gramme certs client certs --name app", ""],
  ]);
}

function defineInit(command: Command): void {
  ttlFlag(command, AUTHORITY_DAYS)
    .argument("<dir>", "directory for the CA certificate and key")
    .addOption(
      new Option("--cluster <name>", "name of the cluster")
        .env("GRAMME_CLUSTER")
        .default(CLUSTER_ID_DEFAULT)
        .argParser(name),
    );
  addExamples(command, [["gramme certs init certs --cluster shop", ""]]);
  command.action((dir: string, { cluster, ttl }: { cluster: string; ttl: number }) => {
    const pair = orCommandError(() => createAuthority(dir, cluster, ttl / DAY_MS));
    printIssued(`CA for cluster ${cluster}`, pair);
    printStderr(`${pair.key} can sign a certificate for any node: do not store it on the nodes`);
  });
}

function defineNode(command: Command): void {
  issueFlags(command)
    .addOption(new Option("--id <name>", "node id").makeOptionMandatory().argParser(name))
    .addOption(
      new Option("--host <name,...>", "DNS names and IP addresses for gateway clients")
        .default(HOSTS_DEFAULT, HOSTS_DEFAULT.join())
        .argParser(hosts),
    );
  addExamples(command, [
    ["gramme certs node certs --id n0 --host db0,10.0.0.5", "write certs/node-n0.crt and its key"],
    ["gramme certs node certs --id n0 --replace", "renew it"],
  ]);
  command.action((dir: string, flags: IssueFlags & { id: string; host: readonly string[] }) => {
    issue(dir, flags, { role: "node", name: flags.id, hosts: flags.host });
  });
}

function defineClient(command: Command): void {
  issueFlags(command).addOption(
    new Option("--name <name>", "client name").makeOptionMandatory().argParser(name),
  );
  addExamples(command, [
    ["gramme certs client certs --name app", "write certs/client-app.crt and its key"],
  ]);
  command.action((dir: string, flags: IssueFlags & { name: string }) => {
    issue(dir, flags, { role: "client", name: flags.name, hosts: [] });
  });
}

function defineShow(command: Command): void {
  jsonFlag(command.argument("<file>", "certificate file"));
  addExamples(command, [["gramme certs show certs/node-n0.crt", ""]]);
  command.action((file: string, { json }: { json?: true }) => {
    const certificate = orCommandError(() => new X509Certificate(readFileSync(file)));
    const { subject, issuer, validFrom, validTo, ca: isAuthority } = certificate;
    const until = new Date(validTo);
    const names = subjectAltNames(certificate);
    if (json) {
      const from = new Date(validFrom).toISOString();
      const [of, by] = [oneLine(subject), oneLine(issuer)];
      return printJson({ subject: of, names, issuer: by, isAuthority, from, until });
    }
    print(`${isAuthority ? "CA certificate" : "certificate"} for ${oneLine(subject)}`);
    for (const each of names) print(`  ${each}`);
    print(`issued by ${oneLine(issuer)}`);
    print(formatValidity(until));
  });
}

function issue(
  dir: string,
  { ttl, replace }: IssueFlags,
  subject: Pick<CertificateRequest, "role" | "name" | "hosts">,
): void {
  const request = { ...subject, days: ttl / DAY_MS, overwrite: replace === true };
  printIssued(
    `${subject.role} ${subject.name}`,
    orCommandError(() => createCertificate(dir, request)),
  );
}

function printIssued(subject: string, { cert, key, expiresAt: until }: StoredKeyPair): void {
  print(`${cert} and ${key}: ${subject}, ${formatValidity(until)}`);
}

function formatValidity(until: Date): string {
  const leftMs = until.getTime() - Date.now();
  const day = until.toISOString().slice(0, 10);
  if (leftMs <= 0) return `expired on ${day}`;
  return `valid until ${day}, ${Math.round(leftMs / DAY_MS)} days from now`;
}

function issueFlags(command: Command): Command {
  return ttlFlag(command, CERTIFICATE_DAYS)
    .argument("<dir>", "directory created by gramme certs init")
    .option("--replace", "overwrite an existing certificate, to renew it");
}

function ttlFlag(command: Command, defaultDays: number): Command {
  const range = { minMs: 60_000, maxMs: DAYS_MAX * DAY_MS, defaultMs: defaultDays * DAY_MS };
  return command.addOption(durationOption("--ttl", "validity period", range));
}

function name(text: string): string {
  const problem = checkNodeName(text);
  if (problem === undefined) return text;
  throw new InvalidArgumentError(`${capitalize(problem)}.`);
}

function hosts(text: string, before: readonly string[]): readonly string[] {
  const added = text.split(",").map((item) => {
    const host = item.trim();
    if (isIP(host) > 0 || HOST.test(host)) return host;
    throw new InvalidArgumentError(
      `Expected DNS names or IP addresses, got ${JSON.stringify(host)}.`,
    );
  });
  return before === HOSTS_DEFAULT ? added : [...before, ...added];
}

function oneLine(names: string): string {
  return names.split("\n").join(", ");
}

function orCommandError<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    const { message } = error as Error;
    if (error instanceof CertificateStoreError) {
      throw new CommandError(EXIT.usage, message);
    }
    throw new CommandError(EXIT.storage, message);
  }
}
