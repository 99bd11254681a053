/**
 * `gramme explain KEY`: where a key belongs, what each node has of it, and what a read comes to.
 */
import { Option, type Command } from "commander";
import { keyIn } from "../../client/request/user-key.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { slotOf } from "../../core/model/ring/slot.ts";
import { receiptDocument } from "./answer.ts";
import { ask, withCluster } from "../shared/cluster.ts";
import { clusterFlags, examples, type ClusterFlags } from "../shared/flags.ts";
import { type KeyCopy, keyCopies } from "./key-copies.ts";
import { paint, print, printJson, table } from "../shared/output.ts";
import { BUCKET_DEFAULT } from "./request-flags.ts";

interface ExplainFlags extends ClusterFlags {
  readonly bucket: string;
}

const ANSWERS_WITHIN_MS = 2_000;

/** What a person makes of it. */
const MEANINGS: { readonly [State in KeyCopy["state"]]: string } = {
  whole: "all there is",
  behind: "misses something: a read or anti-entropy mends it, or a hint",
  absent: "nothing",
  damaged: "cannot be read: a read at quorum mends it",
  silent: "no answer",
};

export function describeExplain(command: Command): void {
  clusterFlags(command.argument("<key>")).addOption(
    new Option("-b, --bucket <name>", "the key's bucket")
      .env("GRAMME_BUCKET")
      .default(BUCKET_DEFAULT),
  );
  examples(command, [
    ["gramme explain greeting", ""],
    ["gramme explain -b carts user:7 --json", "for scripts"],
  ]);
  command.action(async (userKey: string, flags: ExplainFlags) => {
    const key = keyIn(flags.bucket, userKey);
    await withCluster(flags, async (client) => {
      const copies = await keyCopies(client, key, flags.timeout ?? ANSWERS_WITHIN_MS);
      const request = clientRequest({ operation: "look", key, value: new Uint8Array(2) });
      const { receipt } = await ask(client, request);
      const layout = client.layout();
      const partition = layout.partitioner.of(key);
      const read = receiptDocument(receipt, request, layout);
      const place = { key, slot: slotOf(key), partition, epoch: layout.epochOf(partition) };
      if (flags.json) return printJson({ ...place, copies, read });
      print(`${key}: slot ${place.slot}, partition ${partition} since layout ${place.epoch}`);
      printCopies(copies);
      print(
        `read by ${read.coordinator}: ${read.answered.join(" ")} answered, ${read.needed} needed`,
      );
    });
  });
}

function printCopies(copies: readonly KeyCopy[]): void {
  const rows = copies.map(({ node, role, state, versions, problem }) => {
    const meaning = role === "keeper" ? "kept for owners that were away" : MEANINGS[state];
    const said = problem === "" ? meaning : `${meaning}: ${problem}`;
    return [node, role, String(versions), state === "whole" ? said : paint("yellow", said)];
  });
  print(table({ head: ["node", "as", "versions", "has"], rows, right: ["versions"] }));
}
