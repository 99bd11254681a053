/**
 * An isolated network: one namespace per host, and one for the bridge that connects them.
 *
 *     gramme-chaos-PID-wire    br0 ┬ p0 ════ eth0  gramme-chaos-PID-s0   10.213.0.10
 *                                  ├ p1 ════ eth0  gramme-chaos-PID-s1   10.213.0.11
 *                                  └ …       veth pairs
 *
 * No address, route or rule is added to the machine's own namespace, and no traffic can leave.
 * Names include the creator's pid, so that a later run can identify the leftovers of a dead run.
 */
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import {
  addressOf,
  conditionLines,
  type LinkCondition,
  OPEN,
  portLines,
  portOf,
} from "./link-condition.ts";

const NAME = /^gramme-chaos-(\d+)-/;
const NAMES_FOLDER = "/run/netns";

export class TestNetwork {
  readonly hostCount: number;
  readonly hasNetem: boolean;
  readonly #made: string[] = [];
  readonly #conditions: Map<string, LinkCondition> = new Map();

  /** On failure, cleans up and throws the error message of the failing tool. */
  static open(hostCount: number): TestNetwork {
    const network = new TestNetwork(hostCount, canDelay());
    try {
      network.#make();
      return network;
    } catch (error) {
      network.close();
      throw error;
    }
  }

  private constructor(hostCount: number, hasNetem: boolean) {
    this.hostCount = hostCount;
    this.hasNetem = hasNetem;
  }

  namespace(host: number): string {
    return nameOf(`s${host}`);
  }

  /** Sets the condition of every link, separately for each direction. */
  setConditions(conditionOf: (from: number, to: number) => LinkCondition): void {
    const lines: string[] = [];
    for (let from = 0; from < this.hostCount; from++) {
      for (let to = 0; to < this.hostCount; to++) {
        if (from === to) continue;
        const name = `${from} ${to}`;
        const after = conditionOf(from, to);
        const before = this.#conditions.get(name) ?? OPEN;
        lines.push(...conditionLines(from, to, before, after, this.hasNetem));
        this.#conditions.set(name, after);
      }
    }
    if (lines.length > 0) batch("tc", nameOf("wire"), lines);
  }

  /** Returns the number of packets dropped so far by all faults. */
  dropped(): number {
    let sum = 0;
    for (let host = 0; host < this.hostCount; host++) {
      const args = ["-netns", nameOf("wire"), "-s", "class", "show", "dev", portOf(host)];
      for (const [, count] of run("tc", args).matchAll(/dropped (\d+)/g)) sum += Number(count);
    }
    return sum;
  }

  close(): void {
    for (const name of this.#made.splice(0)) removeNamespace(name);
  }

  #make(): void {
    const network = this.#add("wire");
    batch("ip", network, ["link set lo up", "link add name br0 type bridge", "link set br0 up"]);
    for (let host = 0; host < this.hostCount; host++) {
      const name = this.#add(`s${host}`);
      batch("ip", network, [
        `link add name ${portOf(host)} type veth peer name eth0 netns ${name}`,
        `link set ${portOf(host)} master br0 up`,
      ]);
      const own = `addr add ${addressOf(host)}/24 dev eth0`;
      batch("ip", name, ["link set lo up", own, "link set eth0 up"]);
      batch("tc", network, portLines(host, this.hostCount));
    }
    this.#tryLoss();
  }

  /**
   * Checks that the kernel supports packet loss, to fail now rather than in the middle of a run.
   */
  #tryLoss(): void {
    this.setConditions((from, to) => (from + to === 1 ? { ...OPEN, lossShare: 0.5 } : OPEN));
    this.setConditions(() => OPEN);
  }

  #add(part: string): string {
    const name = nameOf(part);
    run("ip", ["netns", "add", name]);
    this.#made.push(name);
    return name;
  }
}

/** Removes the namespaces of dead runs and kills any processes still in them. */
export function removeStaleNetworks(isDead: (pid: number) => boolean): readonly string[] {
  const left = namespaces().filter((name) => isDead(Number(NAME.exec(name)![1])));
  for (const name of left) {
    for (const pid of run("ip", ["netns", "pids", name]).split("\n")) {
      if (pid.trim() !== "") process.kill(Number(pid), "SIGKILL");
    }
    removeNamespace(name);
  }
  return left;
}

export function run(tool: string, args: readonly string[], input = ""): string {
  try {
    return execFileSync(tool, args, { input, encoding: "utf8", stdio: ["pipe", "pipe", "pipe"] });
  } catch (error) {
    const { code, stderr } = error as { readonly code?: string; readonly stderr?: string };
    if (code === "ENOENT") throw new Error(`${tool} is not installed`, { cause: error });
    const firstLine = (stderr ?? "").trim().split("\n")[0];
    throw new Error(`${tool} ${args.join(" ")}: ${firstLine || String(code)}`, { cause: error });
  }
}

function batch(tool: "ip" | "tc", namespace: string, lines: readonly string[]): void {
  run(tool, ["-netns", namespace, "-batch", "-"], `${lines.join("\n")}\n`);
}

function nameOf(part: string): string {
  return `gramme-chaos-${process.pid}-${part}`;
}

function namespaces(): readonly string[] {
  try {
    return readdirSync(NAMES_FOLDER).filter((name) => NAME.test(name));
  } catch {
    return [];
  }
}

/** If removal fails, a later run removes the namespace. */
function removeNamespace(name: string): void {
  try {
    run("ip", ["netns", "del", name]);
  } catch (error) {
    console.error((error as Error).message);
  }
}

function canDelay(): boolean {
  const name = nameOf("netem");
  run("ip", ["netns", "add", name]);
  try {
    run("tc", ["-netns", name, "qdisc", "add", "dev", "lo", "root", "netem", "delay", "1ms"]);
    return true;
  } catch {
    return false;
  } finally {
    removeNamespace(name);
  }
}
