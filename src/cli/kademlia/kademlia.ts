/** `gramme kademlia`: reaches the nodes of a Kademlia cluster by lookups, without its layout. */
import type { Command } from "commander";
import { bytes } from "../../client/request/codec.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { KademliaStore } from "../../kademlia/kademlia-store.ts";
import { bucketFlag, keyArgument, parseKey } from "../kv/request-flags.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  addExamples,
  type AdminFlags,
  networkFlags,
  nodesOf,
  tlsOf,
  tokenOf,
} from "../shared/flags.ts";
import { readInput } from "../shared/input.ts";
import {
  formatCount,
  formatDuration,
  formatTable,
  print,
  printJson,
  printStderr,
} from "../shared/output.ts";
import { addSubcommand } from "../shared/subcommands.ts";

interface KeyFlags extends AdminFlags {
  readonly bucket: string;
  readonly tuple?: true;
}

const ID_DIGITS = 12;
const TIMEOUT_MS = 5_000;
const TIMEOUT_HELP = "time to wait for each node";
const EXTRA_HELP = `
These commands need nodes that were started with --kademlia. All other commands work there too.
An overlay record is only in memory, and expires after 24 hours by default. Use gramme put for data
that must last.

Exit codes: 0 success, 1 not found, 2 usage error, 3 unavailable.`;

export function defineKademlia(command: Command): void {
  defineLookup(addSubcommand(command, "lookup", "Find the nodes of a key, and show the hops"));
  defineTable(addSubcommand(command, "table", "Show the routing table of a node"));
  defineStore(addSubcommand(command, "store", "Store an expiring overlay record"));
  defineFindValue(addSubcommand(command, "find-value", "Read an overlay record"));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme kademlia lookup user:1", "show how a client finds a key"],
    ["gramme kademlia store printer 10.0.0.7", "publish a record for a day"],
  ]);
}

function defineLookup(command: Command): void {
  bucketFlag(networkFlags(keyArgument(command), TIMEOUT_HELP, TIMEOUT_MS));
  addExamples(command, [["gramme kademlia lookup user:1 --node 127.0.0.1:7403", ""]]);
  command.action(async (text: string, flags: KeyFlags) => {
    const key = parseKey(text, flags);
    await using db = await connect(flags);
    const lookup = await db.lookup(key, flags.bucket);
    if (!flags.json) {
      const rows = lookup.queries.map(({ hop, node, address, sharedBits, hasResponded }) => {
        const rank = lookup.closest.indexOf(node) + 1;
        const result = rank > 0 ? `closest ${rank}` : hasResponded ? "" : "no response";
        return [`${hop}`, node, address, `${sharedBits}`, result];
      });
      print(`${flags.bucket}/${text} is in partition ${lookup.partition}.\n`);
      print(formatTable({ head: ["HOP", "NODE", "ADDRESS", "SHARED BITS", "RESULT"], rows }));
    }
    const exists = await db.bucket(flags.bucket, bytes).has(key);
    if (!exists) process.exitCode = EXIT.notFound;
    if (flags.json) printJson({ ...lookup, exists });
    else print(`\nThe closest nodes report that the key ${exists ? "exists" : "does not exist"}.`);
  });
}

function defineTable(command: Command): void {
  command.argument("[member]", "the name of a member; by default, the node in --node");
  addExamples(networkFlags(command, TIMEOUT_HELP, TIMEOUT_MS), [["gramme kademlia table n1", ""]]);
  command.action(async (name: string | undefined, flags: AdminFlags) => {
    const table = await withCluster(flags, (client) => {
      const member = name === undefined ? undefined : client.layout().nodeNamed(name);
      if (name !== undefined && member === undefined) {
        throw new CommandError(EXIT.usage, `${name} is not a member`, "see gramme status");
      }
      return client.admin(member?.id, "kademlia.table", {}, flags.timeout);
    });
    if (table.kind !== "table") {
      const problem = table.kind === "failed" ? table.detail : table.problem;
      throw new CommandError(EXIT.unavailable, problem, "see gramme status");
    }
    const { self, contacts } = table;
    if (flags.json) return printJson({ ...self, contacts });
    const rows = contacts.map(({ bucket, id, node, address, lastSeenMs, isStale }) => {
      const seen = `${formatDuration(lastSeenMs)} ago${isStale ? ", stale" : ""}`;
      return [`${bucket}`, id.slice(0, ID_DIGITS), node, address, seen];
    });
    const count = formatCount(contacts.length, "contact");
    print(`${self.node} has the overlay id ${self.id.slice(0, ID_DIGITS)} and ${count}.\n`);
    print(formatTable({ head: ["K-BUCKET", "OVERLAY ID", "NODE", "ADDRESS", "LAST SEEN"], rows }));
  });
}

function defineStore(command: Command): void {
  command.argument("<key>").argument("<value>", "the value, or - to read it from stdin");
  addExamples(networkFlags(command, TIMEOUT_HELP, TIMEOUT_MS), [
    ["gramme kademlia store printer 10.0.0.7", ""],
  ]);
  command.action(async (key: string, text: string, flags: AdminFlags) => {
    const value = text === "-" ? await readInput() : utf8Encode(text);
    await using db = await connect(flags);
    const nodes = await db.store(key, value);
    if (flags.json) printJson({ key, nodes });
    else print(`stored in the memory of ${formatCount(nodes, "node")}, until it expires`);
  });
}

function defineFindValue(command: Command): void {
  networkFlags(command.argument("<key>"), TIMEOUT_HELP, TIMEOUT_MS);
  addExamples(command, [["gramme kademlia find-value printer", ""]]);
  command.action(async (key: string, flags: AdminFlags) => {
    await using db = await connect(flags);
    const value = await db.findValue(key);
    if (value === undefined) process.exitCode = EXIT.notFound;
    if (flags.json) {
      printJson({ key, base64: value ? Buffer.from(value).toString("base64") : null });
    } else if (value === undefined) printStderr("not found");
    else process.stdout.write(Buffer.concat([value, utf8Encode("\n")]));
  });
}

function connect(flags: AdminFlags): Promise<KademliaStore> {
  const tls = tlsOf(flags);
  const timeouts = { connectTimeoutMs: flags.timeout, requestTimeoutMs: flags.timeout };
  return KademliaStore.connect(nodesOf(flags), {
    ...timeouts,
    token: tokenOf(flags),
    ...(tls && { tls }),
  });
}
