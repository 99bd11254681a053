/** Runs one schedule on a new cluster with default settings, and judges the recorded history. */
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import type { RunningProcess } from "../../support/clusters/cli.ts";
import { CONNECTION_CLOSED, CONTROL, redisClient, typeScriptClient } from "./clients.ts";
import { checkWithPorcupine, type KeyVerdict, nowUs, type RecordedCall } from "./history.ts";
import { startDefaultNodes } from "./nodes.ts";
import { type ClusterSchedule, type ScheduleEnv, SCHEDULES } from "./schedules.ts";
import { RecordedWorkload } from "./workload.ts";

export interface ScheduleReport {
  readonly isClean: boolean;
  readonly calls: readonly RecordedCall[];
  /** The problems other than `failures`. */
  readonly problems: readonly string[];
  /** The unsuccessful calls, except those that lost the connection to a stopping node. */
  readonly failures: readonly RecordedCall[];
  readonly text: string;
}

interface ScheduleStep {
  readonly name: string;
  readonly atUs: number;
  readonly stopping: readonly number[];
}

interface Recording {
  readonly calls: readonly RecordedCall[];
  readonly steps: readonly ScheduleStep[];
  /** The error that has ended the schedule early, if there was one. */
  readonly errors: readonly string[];
}

export async function runSchedule(
  name: string,
  nodes: number,
  rounds: number,
): Promise<ScheduleReport> {
  const schedule = SCHEDULES[name]!;
  const directory = mkdtempSync(join(tmpdir(), `gramme-${name}-`));
  const startUs = nowUs();
  const { calls, steps, errors } = await record({ ...schedule, rounds }, nodes, directory);
  const verdicts = await checkWithPorcupine(calls, directory);
  const unsuccessful = calls.filter(({ outcome }) => outcome !== "ok");
  const failures = unsuccessful.filter((call) => !isClosedByStop(call, steps));
  const problems = [...errors, ...verdictProblems(verdicts, steps)];
  const isClean = problems.length === 0 && !(schedule.isPlanned && failures.length > 0);
  if (isClean) rmSync(directory, { recursive: true });
  const unknown = failures.filter(({ outcome }) => outcome === "unknown").length;
  const slowestUs = calls.reduce((most, call) => Math.max(most, call.endUs - call.startUs), 0);
  const lines = [
    `${isClean ? "ok" : "FAILED"}: ${name}, ${nodes} nodes, ${rounds} rounds, ` +
      `${Math.round((nowUs() - startUs) / 1e6)} s`,
    `${calls.length} calls: ${failures.length - unknown} failed, ${unknown} unknown, ` +
      `${unsuccessful.length - failures.length} lost the connection to a stopping node; ` +
      `the slowest took ${Math.round(slowestUs / 1_000)} ms`,
    ...describeFailures(failures, steps),
    ...(problems.length > 0 ? problems : ["every key is linearizable, and the control is not"]),
    ...(isClean ? [] : [`see ${directory}`]),
  ];
  return { isClean, calls, problems, failures, text: lines.join("\n  ") };
}

/** Writes the steps and the logs of the nodes to the directory. */
async function record(
  schedule: ClusterSchedule,
  nodes: number,
  directory: string,
): Promise<Recording> {
  const count = nodes + schedule.spares;
  const { cluster, redisPorts, httpPorts } = await startDefaultNodes(nodes, count);
  const members = Array.from({ length: nodes }, (_, node) => node);
  const steps: ScheduleStep[] = [];
  const errors: string[] = [];
  const boots = new Map<RunningProcess | undefined, number>();
  let workload: RecordedWorkload | undefined;
  const step: ScheduleEnv["step"] = (name, stopping = []) => {
    steps.push({ name, atUs: nowUs(), stopping });
    workload?.burst();
    for (const node of cluster.addresses.keys()) boots.set(cluster.running(node), node);
  };
  // The number of a Redis client is that of its node.
  const clients = redisPorts.map(redisClient);
  try {
    for (const node of members) {
      clients.push(await typeScriptClient(cluster.addresses[node]!));
    }
    step("start the clients");
    workload = new RecordedWorkload(clients);
    const progress = workload.progress.bind(workload);
    const active = [...clients.keys()].filter((client) => client < nodes || client >= count);
    await progress(active);
    for (let round = 0; round < schedule.rounds; round++) {
      await schedule.run({ cluster, members, httpPorts, step, progress }, round);
      await progress(active);
    }
    await workload.stop();
    await workload.readAll();
  } catch (error) {
    errors.push(`the schedule did not finish: ${inspect(error)}`);
  }
  step("stop the clients");
  await workload?.stop();
  for (const client of clients) await client.close();
  await cluster.end();
  for (const [boot, node] of boots) {
    appendFileSync(join(directory, `n${node}.log`), boot?.stderr ?? "");
  }
  writeFileSync(
    join(directory, "steps.jsonl"),
    steps.map((each) => `${JSON.stringify(each)}\n`).join(""),
  );
  return { calls: workload?.calls ?? [], steps, errors };
}

/** Whether the call lost its Redis connection while the schedule was stopping that node. */
function isClosedByStop(call: RecordedCall, steps: readonly ScheduleStep[]): boolean {
  if (call.reply !== CONNECTION_CLOSED) return false;
  return steps.some(({ stopping, atUs }, index) => {
    if (!stopping.includes(call.client)) return false;
    return atUs <= call.endUs && call.startUs <= steps[index + 1]!.atUs;
  });
}

function verdictProblems(
  verdicts: readonly KeyVerdict[],
  steps: readonly ScheduleStep[],
): readonly string[] {
  const problems = verdicts
    .filter(({ key, result }) => result !== "Ok" && !key.startsWith(CONTROL))
    .sort((left, right) => left.stuckAtUs - right.stuckAtUs)
    .map(({ key, result, stuckAtUs }) => {
      if (result === "Unknown") return `the check of ${key} timed out`;
      return `${key} is not linearizable ${describeTime(stuckAtUs, steps)}`;
    });
  const hasControlFailed = verdicts.some(
    ({ key, result }) => result === "Illegal" && key.startsWith(CONTROL),
  );
  return hasControlFailed ? problems : [...problems, "the control did not fail"];
}

/** Returns a line for each combination of outcome, type of client and error code. */
function describeFailures(
  failures: readonly RecordedCall[],
  steps: readonly ScheduleStep[],
): readonly string[] {
  const groups = new Map<string, RecordedCall[]>();
  for (const call of failures) {
    const type = call.key.startsWith("api") ? "TypeScript" : "Redis";
    const name = `${call.outcome} (${type}, ${/\w*/.exec(call.reply)![0]})`;
    if (!groups.get(name)?.push(call)) groups.set(name, [call]);
  }
  return [...groups].map(([name, calls]) => {
    const { client, endUs, reply } = calls[0]!;
    const time = describeTime(endUs, steps);
    return `${calls.length} ${name}, first of client ${client} ${time}: ${reply}`;
  });
}

function describeTime(us: number, steps: readonly ScheduleStep[]): string {
  const { name, atUs } = steps.findLast((step) => step.atUs <= us)!;
  return `at ${us}, ${Math.round((us - atUs) / 1_000)} ms after "${name}"`;
}
