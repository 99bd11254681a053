/**
 * `gramme group shard`: spreads all buckets of a group over the cluster.
 *
 *     check ─▶ isolate the group, if its owners are full ─▶ move ─▶ end the isolation
 *
 * The layout shows which step is next, so the command continues where an earlier run has stopped.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type Command, Option } from "commander";
import { CatalogueClient } from "../../client/api/catalogue-client.ts";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { PARTITION_KEY_PATH } from "../../core/model/buckets/index-definition.ts";
import { formatNames, nodeOf } from "../../core/model/node-id.ts";
import { shardsGroup } from "../../core/model/ring/changes/bucket-move.ts";
import { withIsolation } from "../../core/model/ring/placement/desired-layout.ts";
import { ClusterSizes } from "../../core/node/reports/copy-progress.ts";
import {
  type ClusterSpace,
  membersWithoutRoom,
  planSharding,
  type ShardingPlan,
} from "../../core/node/reports/sharding-plan.ts";
import {
  GROUP_USE_KEPT_MS,
  type GroupUse,
  type NodeStatus,
  type WorkReport,
} from "../../core/node/reports/status.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, type AdminFlags, adminFlags } from "../shared/flags.ts";
import {
  formatBytes,
  formatCount,
  formatDuration,
  print,
  printJson,
  printStderr,
} from "../shared/output.ts";
import { Progress, ProgressLine } from "../shared/progress.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { addSubcommand } from "../shared/subcommands.ts";
import { awaitChange, isolateGroup } from "./layout-apply.ts";
import { planOrThrow } from "./layout-plan.ts";

interface ShardFlags extends AdminFlags {
  readonly dryRun?: true;
  readonly yes?: true;
  readonly cancel?: true;
}

interface Survey extends ClusterSpace {
  readonly uses: readonly GroupUse[];
  /** For how long all members have counted the uses. A member forgets them when it restarts. */
  readonly observedMs: number;
}

/** The result of a dry run. */
interface ShardingCheck extends ShardingPlan {
  readonly group: string;
  readonly buckets: readonly string[];
  /** The unique indexes over all keys of a bucket. */
  readonly uniqueIndexes: readonly { readonly bucket: string; readonly index: string }[];
  readonly uses: readonly GroupUse[];
  readonly observedMs: number;
}

const USE_TEXTS: Readonly<Record<GroupUse["kind"], readonly [what: string, effect: string]>> = {
  range: ["ranges over all keys", "will fail: give each a first key part, or use a scan"],
  query: [
    "index queries over all keys in a transaction",
    `will fail: start the index with ${PARTITION_KEY_PATH}, or query outside of the transaction`,
  ],
  batch: [
    "atomic batches over several slots",
    "will fail: give their keys the same first part or hash tag",
  ],
  script: [
    "Redis scripts, blocks or commands over several slots",
    "will fail or stop being atomic: give their keys a common hash tag",
  ],
};
const NODE_TIMEOUT_MS = 5_000;
const ROOM_POLL_MS = 500;
/** The former owners must free some space within this time. */
const ROOM_STALL_MS = 120_000;

export function defineGroup(command: Command): void {
  const shard = addSubcommand(command, "shard", "Spread all buckets of a group over the cluster");
  adminFlags(shard.argument("<group>"), NODE_TIMEOUT_MS)
    .option("--dry-run", "show what would stop working and what it needs, and change nothing")
    .option("--yes", "shard the group although some recent requests will stop working")
    .addOption(
      new Option("--cancel", "stop, and leave the group as it was").conflicts(["dryRun", "yes"]),
    );
  addExamples(shard, [
    ["gramme group shard main --dry-run", "also says how many nodes to add"],
    ["gramme group shard main", ""],
    ["gramme group shard db0", "shard Redis database 0"],
  ]);
  addExamples(command, [["gramme group shard main --dry-run", ""]]);
  shard.action((group: string, flags: ShardFlags) =>
    withCluster(flags, (client) => {
      const interrupted = waitForStopSignal().then(() => {
        const remedy =
          "the nodes finish the current step; repeat the command to continue, or add --cancel";
        throw new CommandError(EXIT.incomplete, "the command was interrupted", remedy);
      });
      return Promise.race([new GroupSharding(client, group, flags).run(), interrupted]);
    }),
  );
}

class GroupSharding {
  readonly #client: RemoteClient;
  readonly #group: string;
  readonly #flags: ShardFlags;

  constructor(client: RemoteClient, group: string, flags: ShardFlags) {
    this.#client = client;
    this.#group = group;
    this.#flags = flags;
  }

  async run(): Promise<void> {
    const [group, { cancel, dryRun, json }] = [this.#group, this.#flags];
    const startedAt = performance.now();
    await this.#client.refreshLayout();
    const buckets = this.#client.layout().catalogue.bucketsOf(group);
    if (buckets.length === 0) {
      throw new CommandError(
        EXIT.notFound,
        `no bucket is in group ${group}`,
        "see gramme bucket list",
      );
    }
    if (cancel) await this.#cancel();
    else if (this.#grouped.length > 0) {
      if (dryRun) return this.#print(checkOf(await this.#survey(), group));
      await this.#shard();
    }
    if (!cancel && !dryRun) await this.#endIsolation();
    const isSharded = this.#grouped.length === 0;
    const elapsedMs = Math.round(performance.now() - startedAt);
    if (json) return printJson({ group, buckets, isSharded, elapsedMs });
    print(`group ${group} is ${isSharded ? "sharded" : "not sharded"}: ${buckets.join(", ")}`);
  }

  /** The buckets of the group that are not sharded. */
  get #grouped(): readonly string[] {
    const { catalogue } = this.#client.layout();
    return catalogue.bucketsOf(this.#group).filter((bucket) => !catalogue.isSharded(bucket));
  }

  get #moving(): string | undefined {
    return this.#grouped.find((bucket) => shardsGroup(this.#client.layout().catalogue, bucket));
  }

  get #isIsolated(): boolean {
    const { catalogue } = this.#client.layout();
    return catalogue.bucketsOf(this.#group).some((each) => catalogue.placementOf(each).isIsolated);
  }

  async #shard(): Promise<void> {
    const group = this.#group;
    if (this.#moving === undefined) {
      await this.#awaitChange(this.#client.layout().epoch);
      const check = checkOf(await this.#survey(), group);
      for (const line of linesOf(check)) printStderr(line);
      const refusal = refusalOf(check, this.#flags.yes === true);
      if (refusal !== undefined) throw refusal;
      if (check.needsIsolation) {
        printStderr(`the nodes of group ${group} hand over their other partitions`);
        await this.#awaitChange(await isolateGroup(this.#client, group, true));
        if (!this.#isIsolated) {
          throw new CommandError(EXIT.unavailable, "the sharding was canceled");
        }
      }
    }
    printStderr(`the keys of group ${group} are being copied`);
    const progress = new Progress(100, `percent of group ${group} copied`);
    const onProgress = (share: number): void => progress.advanceTo(100 * share);
    await new CatalogueClient(this.#client)
      .change(this.#moving ?? this.#grouped[0]!, { sharded: true }, undefined, onProgress)
      .finally(() => progress.end());
  }

  /** A group stays isolated while its owners are too full for any other partition. */
  async #cancel(): Promise<void> {
    const bucket = this.#moving;
    if (this.#grouped.length === 0) {
      const remedy = "gramme bucket unset BUCKET sharded moves a bucket back";
      throw new CommandError(EXIT.usage, `group ${this.#group} is sharded already`, remedy);
    }
    if (bucket !== undefined) {
      // After the switch, the same change would move one bucket back into the group.
      const { epoch } = this.#client.layout();
      await new CatalogueClient(this.#client).changeAsOf(epoch, bucket, { sharded: null });
    }
    if (!this.#isIsolated) return;
    const full = this.#withoutRoom(await this.#survey());
    if (full.length === 0) {
      return this.#awaitChange(await isolateGroup(this.#client, this.#group, false));
    }
    printStderr(`${formatNames(full)} have no room, so they own only the partition of the group`);
  }

  /** A full node would fail the writes of a partition that it receives. */
  async #endIsolation(): Promise<void> {
    if (!this.#isIsolated) return this.#awaitChange(this.#client.layout().epoch);
    const progress = new ProgressLine();
    for (let [leastBytes, leastAt] = [Infinity, 0]; ; await sleep(ROOM_POLL_MS)) {
      const survey = await this.#survey();
      const full = this.#withoutRoom(survey);
      if (full.length === 0) break;
      const bytes = full.reduce((sum, id) => sum + survey.members.get(id)!.bytes, 0);
      if (bytes < leastBytes) [leastBytes, leastAt] = [bytes, performance.now()];
      const names = formatNames(full);
      progress.show(
        undefined,
        () => `${names} erase the old rows, and have ${formatBytes(bytes)} left`,
      );
      if (performance.now() < leastAt + ROOM_STALL_MS) continue;
      const problem = `group ${this.#group} is sharded, but ${names} have no room for more keys`;
      throw new CommandError(
        EXIT.unavailable,
        problem,
        "see gramme status, and then repeat the command",
      );
    }
    progress.end();
    printStderr("the partitions are being spread over all nodes again");
    await this.#awaitChange(await isolateGroup(this.#client, this.#group, false));
  }

  #withoutRoom(survey: Survey): ReturnType<typeof membersWithoutRoom> {
    return membersWithoutRoom(
      survey,
      planOrThrow(withIsolation(survey.layout, this.#group, false)),
    );
  }

  async #awaitChange(epoch: number): Promise<void> {
    await awaitChange(this.#client, epoch, this.#flags.timeout);
  }

  async #survey(): Promise<Survey> {
    const [client, { timeout }] = [this.#client, this.#flags];
    const layout = client.layout();
    const [statuses, works] = await Promise.all([
      queryAllNodes<NodeStatus>(layout.nodes, (id) => client.status(id)),
      queryAllNodes<WorkReport>(layout.nodes, (id) => client.admin(id, "work.status", {}, timeout)),
    ]);
    const silent = [...statuses, ...works].flatMap(({ node, report }) => (report ? [] : node.id));
    if (silent.length > 0) {
      const names = formatNames([...new Set(silent)]);
      const problem = `sharding needs every member, but ${names} did not respond`;
      throw new CommandError(EXIT.unavailable, problem, "start, reconnect or remove them");
    }
    const members = statuses.map(({ node: { id }, report }) => {
      const freeBytes = report!.storage?.disk?.freeBytes ?? Infinity;
      return [
        id,
        { ...report!, diskFreeBytes: freeBytes / layout.processCounts.get(nodeOf(id))! },
      ] as const;
    });
    const reports = new Map(works.map(({ node, report }) => [node.id, report!]));
    return {
      layout,
      members: new Map(members),
      partitions: new ClusterSizes(layout, reports).partitions,
      uses: works.flatMap(({ report }) => report!.groupUses),
      observedMs: Math.min(GROUP_USE_KEPT_MS, ...members.map(([, { uptimeMs }]) => uptimeMs)),
    };
  }

  #print(check: ShardingCheck): void {
    if (this.#flags.json) return printJson(check);
    for (const line of linesOf(check)) print(line);
    const { remedy = `run gramme group shard ${check.group}` } = refusalOf(check, false) ?? {};
    print(`nothing was changed; ${remedy}`);
  }
}

function checkOf(survey: Survey, group: string): ShardingCheck {
  const { catalogue } = survey.layout;
  const buckets = catalogue.bucketsOf(group).filter((bucket) => !catalogue.isSharded(bucket));
  const uniqueIndexes = buckets.flatMap((bucket) =>
    Object.entries(catalogue.get(bucket)?.indexes ?? {}).flatMap(([index, { paths, unique }]) => {
      return unique === true && paths[0] !== PARTITION_KEY_PATH ? { bucket, index } : [];
    }),
  );
  const uses = new Map<string, GroupUse>();
  for (const use of survey.uses.filter(({ bucket }) => buckets.includes(bucket))) {
    const { count = 0, agoMs = Infinity } = uses.get(`${use.bucket} ${use.kind}`) ?? {};
    const total = { ...use, count: count + use.count, agoMs: Math.min(agoMs, use.agoMs) };
    uses.set(`${use.bucket} ${use.kind}`, total);
  }
  const found = { uniqueIndexes, uses: [...uses.values()], observedMs: survey.observedMs };
  return { group, buckets, ...planSharding(survey, group), ...found };
}

function linesOf(check: ShardingCheck): readonly string[] {
  const { size, uses, nodesNeeded, observedMs } = check;
  const breaks = [
    ...check.uniqueIndexes.map(({ bucket, index }) => {
      return `${bucket}: the unique index ${index} cannot cover all keys of a sharded bucket`;
    }),
    ...uses.map(({ bucket, kind, count, agoMs }) => {
      const [what, effect] = USE_TEXTS[kind];
      return `${bucket}: ${what} (${count}, the last one ${formatDuration(agoMs)} ago) ${effect}`;
    }),
  ];
  const space = `each member receives at most ${formatBytes(check.incomingBytesMax)}`;
  const isolation = check.needsIsolation ? ", and the group's nodes get no copy" : "";
  return [
    `group     ${check.group}: ${check.buckets.join(", ")}`,
    `size      ${formatCount(size.keys, "row")}, ${formatBytes(size.bytes)}`,
    ...(nodesNeeded > 0
      ? [`space     the copy needs ${formatCount(nodesNeeded, "more node")}`]
      : [
          `space     ${space}${isolation}`,
          `duration  about ${formatDuration(check.etaMs)}; longer under client load`,
        ]),
    ...(breaks.length > 0 ? breaks : ["nothing that was seen"]).map((text) => `breaks    ${text}`),
    `observed  the requests of the last ${formatDuration(observedMs)}`,
  ];
}

function refusalOf(check: ShardingCheck, isConfirmed: boolean): CommandError | undefined {
  const {
    group,
    uniqueIndexes: [unique],
    nodesNeeded,
    uses,
  } = check;
  const problem = `group ${group} was not sharded, because`;
  if (unique !== undefined) {
    const remedy =
      `store each value of index ${unique.index} as a key, and then run ` +
      `gramme index remove ${unique.index} -b ${unique.bucket}`;
    return new CommandError(EXIT.usage, `${problem} it has a unique index over all keys`, remedy);
  }
  if (nodesNeeded > 0) {
    const remedy =
      `add ${formatCount(nodesNeeded, "node")} as large as the present ones, in each region ` +
      "and spread over its zones, with gramme layout apply --add; then repeat the command";
    return new CommandError(EXIT.unavailable, `${problem} the nodes lack room for a copy`, remedy);
  }
  if (uses.length === 0 || isConfirmed) return undefined;
  const remedy = `change the application, and then run gramme group shard ${group} --yes`;
  return new CommandError(EXIT.usage, `${problem} some recent requests would stop working`, remedy);
}
