/**
 * The level and the message of each kind of event. A kind that has no text here occurs with every
 * request or round, and is logged at `debug`.
 *
 * A warning means that something has gone wrong. An event of a healthy cluster, such as the
 * wait for a node that starts later or the clean shutdown of a peer, is `info`. A message never
 * contains a key, a value or a token, because any of them may be a secret.
 */
import { formatCount } from "../../core/base/format-count.ts";
import type { BootReason } from "../../core/cluster/identity/boot.ts";
import { bucketOf } from "../../core/model/keys/key.ts";
import { addedBy } from "../../core/model/ring/changes/layout-change.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import {
  formatNames,
  isOtherNode,
  nodeName,
  type NodeId,
  processIndexOf,
} from "../../core/model/node-id.ts";
import { formatExtent } from "../../core/node/reports/top-report.ts";
import { UNAUTHENTICATED } from "../../core/wire/auth-codec.ts";
import type { ClientFields } from "../../net/auth/access-events.ts";
import type { LogLevel } from "../config/log-level.ts";
import type { NodeEvent } from "./events.ts";

export interface EventText {
  readonly level: LogLevel;
  /** A function receives the total amount of the events that the line stands for. */
  readonly message: string | ((count: number) => string);
  /** Events of one kind with the same series are counted, instead of being logged one by one. */
  readonly series?: string;
  /** The lines per interval. The default is 1 for a series, and 100 for a kind without one. */
  readonly linesMax?: number;
  /** The length of the first interval. The default is 10 s. */
  readonly intervalMs?: number;
  /** The amount that this event adds to the count. The default is 1. */
  readonly amount?: number;
  /** The line is written at every log level. */
  readonly isAlwaysWritten?: boolean;
  /** The line belongs to the audit log, so it is always written too. */
  readonly isAudit?: boolean;
}

/** The state that the texts keep from earlier events. */
export class NodeState {
  /** The name of the node. */
  readonly self: string;
  /** Process 0 reports the events of the whole node. */
  readonly isFirstProcess: boolean;
  layout: Layout | undefined = undefined;
  isStopping = false;
  isRemoved = false;
  /** The peers that have announced their shutdown. */
  readonly stoppingPeers: Set<string> = new Set();
  /** The reason why the latest connection to a peer was closed. */
  closeReason = "";

  constructor(id: string) {
    this.self = nodeName(id);
    this.isFirstProcess = processIndexOf(id) === 0;
  }
}

type EventOf<Kind> = Extract<NodeEvent, { readonly kind: Kind }>;

/** Returns undefined for an event that is only of interest at `debug`. */
export type Describe<Event = NodeEvent> = (event: Event, node: NodeState) => EventText | undefined;

const BOOTS: Readonly<Record<BootReason, string>> = {
  first: "has created a new store",
  clean: "has opened its data after a clean shutdown",
  unclean: "did not shut down cleanly, and has recovered its data from disk. No action is needed",
  copied: "continues with a new identity, because its data directory is a copy",
  restored: "continues with a new identity, because its data was restored from a backup",
  superseded: "continues with a new identity, because other nodes have seen a newer boot of it",
  damaged: "continues with a new identity, because the stored one is unreadable",
  exhausted: "continues with a new identity, because the old one has run out of key epochs",
};

const RECOVERY_STEPS: Readonly<Record<EventOf<"storage-opening">["step"], string>> = {
  load: "is loading its saved index",
  rebuild: "is rebuilding its index",
  sort: "is sorting its keys",
};

/** A node rejects connections with these codes while it starts. */
const STARTING_CODES: ReadonlySet<string> = new Set(["UNFOUNDED", "UNSETTLED"]);

/** Another node or a client has failed to prove its identity, other than with a token. */
const CREDENTIAL_CODES: ReadonlySet<string> = new Set([
  "WRONG_SECRET",
  "NO_CERTIFICATE",
  "WRONG_CERTIFICATE",
]);
/** The first interval for events that an attacker can cause. */
const UNTRUSTED_INTERVAL_MS = 60_000;

const TEXTS: { readonly [Kind in NodeEvent["kind"]]?: Describe<EventOf<Kind>> } = {
  // Health
  "problem-started": ({ problem, severity, nextStep, isDeliberate }) => {
    if (severity === "critical") return error(`${problem} ${nextStep}`);
    return severity === "notice" || isDeliberate ? info(problem) : warn(`${problem} ${nextStep}`);
  },
  "problem-ended": ({ problem }) => info(`This problem has ended: ${problem}`),

  // The process
  "default-directory-used": ({ path }, { self }) =>
    info(`${self} stores its data in ${path}. Choose another directory with --data-dir.`),
  "tokens-unencrypted": perNode(({ addresses, isAllowed }, { self }) =>
    (isAllowed ? info : warn)(
      `${self} accepts tokens without TLS at ${addresses}, so the network can read them. ` +
        (isAllowed ? "--allow-insecure permits this." : "Enable TLS, or set --allow-insecure."),
    ),
  ),
  listening: perNode(({ address }, { self }) => info(`${self} listens at ${address}.`)),
  "gateway-listening": perNode(({ gateway, address }, { self }) =>
    info(`${self} serves ${gateway} at ${address}.`),
  ),
  "not-ready": ({ reason }, { self }) => info(`${self} is not ready: ${reason}.`),
  // Scripts wait for this line.
  ready: ({ address, peers }, { self }) => ({
    ...info(`${self} is ready at ${address}, and ${peers}.`),
    isAlwaysWritten: true,
  }),
  stopping: (_, node) => {
    node.isStopping = true;
    return node.isFirstProcess ? info(`${node.self} is shutting down.`) : undefined;
  },
  "hints-undelivered": ({ hints }, { self }) =>
    warn(`${self} stops with ${formatCount(hints, "undelivered hint")}.`),
  stopped: (_, { self }) => info(`${self} has stopped.`),
  "node-failed": ({ problem }, { self }) => error(`${self} has failed: ${problem}.`),
  "gateway-failed": ({ gateway }, { self }) => ({
    ...error(`${self} had an internal error in a request to its ${gateway} gateway. Report it.`),
    series: gateway,
  }),
  "notification-failed": ({ state, problem }, { self }) =>
    warn(`${self} cannot send ${state} to systemd: ${problem}.`),
  "statefulset-reported": ({ level, message }) => ({ level, message: `${message}.` }),
  "stall-detected": ({ lateMs }, { self }) =>
    warn(`${self} was stalled for ${Math.round(lateMs)} ms. It may lack CPU time or memory.`),

  // Storage
  "storage-opening": ({ step, done, total }, { self }) =>
    info(`${self} ${RECOVERY_STEPS[step]}: ${Math.floor((100 * done) / Math.max(total, 1))} %.`),
  "storage-opened": ({ reason, findings }, { self }) => {
    const isUsual = (reason === "first" || reason === "clean") && findings === "";
    const found = findings === "" ? "" : ` It found in the data directory: ${findings}.`;
    return (isUsual ? info : warn)(`${self} ${BOOTS[reason]}.${found}`);
  },
  "storage-read-failed": ({ problem }, { self }) =>
    error(`${self} cannot read from its storage engine: ${problem}.`),
  "restore-check-waiting": ({ reason }, { self }) => warn(`${self} is waiting: ${reason}.`),
  "restored-data-accepted": (_, { self }) => info(`The restored data of ${self} was accepted.`),
  "restored-data-quarantined": ({ path }, { self }) =>
    error(
      `The restored data of ${self} is too old: other nodes have collected tombstones since. It ` +
        `was moved to ${path}, and the other replicas will refill the node.`,
    ),
  "row-damaged": ({ key }, { self }) =>
    counted("error", `${self} found`, "damaged row", `in bucket ${bucketOf(key)}`),
  "key-lost": ({ key }, { self }) =>
    counted("error", `${self} lost`, "key", `of bucket ${bucketOf(key)} with no readable copy`),

  // Membership
  "join-waiting": ({ reason }, { self }) => info(`${self} is waiting: ${reason}.`),
  "neighbors-found": ({ neighbors }, { self }) =>
    info(`${self} found members by a Kademlia lookup: ${formatNames(neighbors)}.`),
  "leave-started": ({ hasSeeds }, { self }) => {
    const text = `${self} hands over its keys before it stops, because they are only in memory.`;
    return hasSeeds ? info(text) : warn(`${text} It needs --seeds to join this cluster again.`);
  },
  "leave-failed": ({ problem }, { self }) =>
    warn(`${self} stops before it has handed over its keys: ${problem}.`),
  "seed-probed": perNode(({ seed, found, problem }, { self }) => {
    if (problem !== "") return info(`${self} cannot use the seed ${seed}: ${problem}.`);
    return info(`${self} found ${formatNames(found) || "no new node"} at the seed ${seed}.`);
  }),
  "replacement-proposed": ({ member, standby }, { self }) => {
    const by = standby === undefined ? "the remaining nodes" : `the standby ${standby}`;
    return warn(`${self} proposes to replace ${nodeName(member)}, which stays silent, with ${by}.`);
  },
  "members-updated": describeLayoutChange,
  "member-changed": ({ member, state }, { stoppingPeers }) => {
    if (state === "left") stoppingPeers.add(member);
    else stoppingPeers.delete(member);
    return undefined;
  },
  "member-ignored": ({ member, membersMax }, { self }) =>
    warn(`${self} ignores ${nodeName(member)}, because it already knows ${membersMax} members.`),
  "member-rejected": ({ from, reason }, { self }) =>
    warn(`${self} rejected a membership message from ${nodeName(from)}: ${reason}.`),
  "rejected-by": ({ peer, reason }, { self }) =>
    warn(`${nodeName(peer)} rejected a membership message from ${self}: ${reason}.`),
  "format-raised": ({ formatVersion }) =>
    info(`The upgrade to format version ${formatVersion} was finalized.`),
  removed: ({ clusterId, epoch, joinsAgain }, node) => {
    const isNews = node.isFirstProcess && !node.isRemoved;
    node.isRemoved = true;
    if (!isNews) return undefined;
    if (joinsAgain) {
      return warn(
        `${node.self} was removed from cluster ${clusterId} while it was away, and joins again.`,
      );
    }
    return info(
      `${node.self} was removed from cluster ${clusterId} at epoch ${epoch}. Its data is now on ` +
        "the other nodes. If it is started again, it joins as a new member.",
    );
  },
  "removed-data-set-aside": ({ path }, { self }) =>
    warn(
      `${self} joins as a new member, and the data from before its removal was moved to ${path}.`,
    ),
  "removed-data-deleted": (_, { self }) =>
    info(`${self} joins as a new member, and the data that it handed over earlier was deleted.`),

  // Connections
  "peer-connected": ({ peer }, node) => {
    node.stoppingPeers.delete(peer);
    if (!isBetweenNodes(peer, node)) return undefined;
    return info(`${formatNames([node.self, peer].sort())} are connected.`);
  },
  // `peer-lost` follows at once, and reports the reason.
  "peer-connection-closed": ({ reason }, node) => void (node.closeReason = reason),
  "peer-lost": describePeerLoss,
  "connection-rejected": describeRejection,
  "sends-dropped": ({ peer }, { self }) => ({
    ...warn(`${self} drops messages to ${nodeName(peer)}, which reads them too slowly.`),
    series: peer,
  }),
  // After a change, an operator waits for one of these lines.
  reloaded: ({ subject, summary }, { self }) => ({
    ...info(`${self} reloaded its ${subject}: ${summary}.`),
    linesMax: Infinity,
    isAudit: true,
  }),
  "reload-failed": ({ subject, problem }, { self }) => ({
    ...error(`${self} keeps its previous ${subject}: ${problem}`),
    // Each port notices an invalid token file by itself.
    ...(subject === "tokens" && { series: problem }),
  }),
  "setting-not-applied": perNode(({ setting, reason }, { self }) => ({
    ...warn(`${self} does not apply the new value of ${setting}; ${reason}.`),
    isAlwaysWritten: true,
  })),

  // Requests
  "slow-request": ({ operation, key, scopes = 0, reruns, elapsedMs, spent }, { self }) => {
    const name = operation === "transaction" ? operation : `${operation} request`;
    const request = `a ${name}${formatExtent(scopes, reruns)} in bucket ${bucketOf(key)}`;
    const message = `${self} served ${request}, which took ${Math.round(elapsedMs)} ms (${spent}).`;
    // One delay of a node makes all of its open requests slow. `gramme top` lists each of them.
    return { ...warn(message), series: bucketOf(key) };
  },

  // The audit log
  "admin-command": (event) => {
    const { action, parameters, result, problem } = event;
    const outcome = result === "unknown" ? "Its result is unknown" : `It ${result}`;
    const end = problem === "" ? outcome : `${outcome}: ${problem}`;
    const message = `${callerOf(event)} ran ${`${action} ${parameters}`.trim()}. ${end}.`;
    return { ...info(message), linesMax: Infinity, isAudit: true };
  },
  "admin-operation": describeOperation,
  "rows-requested": (event) => ({
    ...counted("info", `${callerOf(event)} sent`, "request", `to ${event.action} raw rows`),
    series: `${identityOf(event)} ${event.action}`,
    isAudit: true,
  }),
  "login-failed": ({ protocol, address, problem }) => ({
    ...warn(`A login from ${address} (${protocol}) has failed: ${problem}.`),
    series: `${hostOf(address)} ${protocol}`,
    intervalMs: UNTRUSTED_INTERVAL_MS,
    isAudit: true,
  }),
  "permission-refused": (event) => ({
    ...warn(`${callerOf(event)} was refused ${event.action}${inBucket(event)}: ${event.problem}.`),
    series: `${identityOf(event)} ${event.action}`,
    intervalMs: UNTRUSTED_INTERVAL_MS,
    isAudit: true,
  }),

  // Background work
  "hint-stored": ({ target }, { self }) =>
    counted("info", `${self} stored`, "hint", `for ${nodeName(target)}`),
  "hint-delivered": ({ target }, { self }) =>
    counted("info", `${self} delivered`, "hint", `to ${nodeName(target)}`),
  "hint-expired": ({ target }, { self }) =>
    counted("warn", `${self} dropped`, "expired hint", `for ${nodeName(target)}`),
  "read-repaired": ({ target }, { self }) =>
    counted("info", `${self} sent`, "read repair", `to ${nodeName(target)}`),
  "anti-entropy-finished": ({ peer, keysMoved, keysUnchanged }, { self }) => {
    const amount = keysMoved - keysUnchanged;
    if (amount <= 0) return undefined;
    const source = `with ${nodeName(peer)} by anti-entropy`;
    return { ...counted("info", `${self} repaired`, "key", source), amount };
  },
  "partition-received": (_, { self }) =>
    counted("info", `${self} received`, "partition", "from other replicas"),
  "stale-partition-erased": (_, { self }) =>
    counted("info", `${self} erased`, "partition", "that it no longer owns"),
  "log-reset": (_, { self }) => {
    const loss = "after the loss of several replicas, so acknowledged writes may be missing";
    return counted("warn", `${self} reset`, "commit log", loss);
  },
  "partitions-lost": ({ count }, { self }) => {
    const loss = "keys are lost unless a replica that is down still has them";
    const start = `${self} found no complete replica of`;
    return {
      ...counted("warn", start, "partition", `after its restart, so ${loss}`),
      amount: count,
    };
  },
  "refill-completed": ({ rows }, { self }) =>
    info(`${self} completed its refill with ${formatCount(rows, "row")}.`),
};

export const EVENT_TEXTS: ReadonlyMap<string, Describe> = new Map(
  Object.entries(TEXTS as Record<string, Describe>),
);

function info(message: string): EventText {
  return { level: "info", message };
}

function warn(message: string): EventText {
  return { level: "warn", message };
}

function error(message: string): EventText {
  return { level: "error", message };
}

/** Returns a text such as "n0 stored 3 hints for n1." */
function counted(level: LogLevel, start: string, noun: string, end: string): EventText {
  return { level, series: end, message: (count) => `${start} ${formatCount(count, noun)} ${end}.` };
}

/** Every process has the event, and one line is enough for the node. */
function perNode<Event>(describe: Describe<Event>): Describe<Event> {
  return (event, node) => (node.isFirstProcess ? describe(event, node) : undefined);
}

/** Two nodes have one connection for each pair of their processes. One of them stands for all. */
function isBetweenNodes(peer: NodeId, { self, isFirstProcess }: NodeState): boolean {
  return isFirstProcess && isOtherNode(peer, self) && nodeName(peer) !== self;
}

function describePeerLoss({ peer }: EventOf<"peer-lost">, node: NodeState): EventText | undefined {
  const { self, layout, closeReason } = node;
  const hasShutDown = node.stoppingPeers.delete(peer);
  if (node.isStopping || node.isRemoved || !isBetweenNodes(peer, node)) return undefined;
  const name = nodeName(peer);
  if (hasShutDown) return info(`${name} has shut down.`);
  const isLeaving = layout?.change?.leaving.some((id) => id === peer || nodeName(id) === self);
  // A peer can reject a connection that this node has already accepted.
  const isStarting = STARTING_CODES.has(closeReason.replace("rejected: ", ""));
  const isExpected = isStarting || isLeaving === true || layout?.node(peer) === undefined;
  return (isExpected ? info : warn)(`${self} lost its connection to ${name}: ${closeReason}.`);
}

function describeRejection(
  { by, remote, code, message }: EventOf<"connection-rejected">,
  { self }: NodeState,
): EventText | undefined {
  // `seed-probed` reports the rejections by seeds.
  if (remote.startsWith("seed ") || STARTING_CODES.has(code)) return undefined;
  if (by === "them") {
    const text = warn(`${self} was rejected by ${remote}: ${code}: ${message}.`);
    return { ...text, series: `${remote} ${code}` };
  }
  // `login-failed` reports a wrong token.
  if (code === UNAUTHENTICATED) return undefined;
  return {
    ...warn(`${self} rejected a connection from ${hostOf(remote)}: ${code}: ${message}.`),
    series: `${hostOf(remote)} ${code}`,
    intervalMs: UNTRUSTED_INTERVAL_MS,
    isAudit: CREDENTIAL_CODES.has(code),
  };
}

/** Any token can cause these events, so each has a budget, which leaves the others unaffected. */
function describeOperation(event: EventOf<"admin-operation">): EventText {
  const { action, hasPrefix, result, keys, code } = event;
  const operation = `${action}${inBucket(event)}${hasPrefix === true ? " for a prefix" : ""}`;
  const start = `${callerOf(event)} ${result === "started" ? "started" : "ran"} ${operation}.`;
  const amount = keys === undefined ? "" : `, with ${formatCount(keys, "key")}`;
  const end = result === "started" ? "" : ` It ${result}${code ? ` as ${code}` : ""}${amount}.`;
  return { ...info(start + end), series: identityOf(event), linesMax: 100, isAudit: true };
}

function callerOf({ protocol, address, token }: ClientFields): string {
  if (protocol === "local") return "The application";
  return `${token === undefined ? "A client" : `Token ${token}`} at ${address} (${protocol})`;
}

function identityOf({ address, token }: ClientFields): string {
  return token ?? hostOf(address);
}

/** Each connection from a host has another port. */
function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(":"));
}

function inBucket({ bucket }: { readonly bucket?: string | undefined }): string {
  return bucket === undefined ? "" : ` in bucket ${bucket}`;
}

/** Every step of a change has its own epoch, so only changes of the description are reported. */
function describeLayoutChange(
  { layout }: EventOf<"members-updated">,
  node: NodeState,
): EventText | undefined {
  const before = node.layout;
  node.layout = layout;
  if (layout.nodeNamed(node.self) !== undefined) node.isRemoved = false;
  if (before === undefined || !node.isFirstProcess) return undefined;
  const message = describeLayout(layout);
  return message === describeLayout(before) ? undefined : info(message);
}

function describeLayout({ change, processCounts: nodes, ownersEach }: Layout): string {
  if (change === undefined) {
    const shape = `${formatCount(nodes.size, "node")} and ${formatCount(ownersEach, "replica")}`;
    return `The layout change is complete. The cluster has ${shape} of each key.`;
  }
  if (change.isPaused) return "The layout change was paused.";
  const [joining, { leaving }] = [addedBy(change), change];
  const adds = joining.length === 0 ? "" : ` It adds ${formatNames(joining)}.`;
  const removes = leaving.length === 0 ? "" : ` It removes ${formatNames(leaving)}.`;
  return `A layout change is running.${adds}${removes}`;
}
