/**
 * Draws the commands of a group whose two keys are overwritten again and again, for checker
 * `replaced-values`. Between the puts and deletes, a key also becomes a counter or a large set.
 *
 * Every reply shows which writes it includes. A put writes a multiple of `PUT_UNIT`, each increment
 * adds another bit below it, and each member is added once.
 */
import type { Random } from "#src/core/base/random.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import {
  COMMAND_KEY_MARK,
  type KeyCommand,
  type PlainWrite,
  readAll,
  type Reply,
  type SimulatedCommand,
  type Step,
} from "#src/sim/cluster/commands.ts";
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import type { GroupGenerator } from "./command-generator.ts";
import type { WorkloadKey } from "./key-groups.ts";

/** This is in the name of every key of such a group. */
export const OVERWRITES_MARK = "overwrites";

const BITS = 24;
const PUT_UNIT = 1 << BITS;
/** A successor with one of these expires while its group is in use, or before the final reads. */
const TTLS_MS = [20, 100, 700];
/** With tiny rows, this many members need several chunks. */
const MEMBERS_MAX = 8;

export class OverwriteGenerator implements GroupGenerator {
  readonly #random: Random;
  readonly #keys: readonly WorkloadKey[];
  #values = 0;
  #bit = 1;

  constructor(random: Random, number: number, bucket: SimulatedBucket) {
    this.#random = random;
    this.#keys = ["a", "b"].map((letter) => {
      const key = `{${COMMAND_KEY_MARK}${number}-${OVERWRITES_MARK}}${letter}`;
      return { key, bucket, id: keyIn(bucket, key) };
    });
  }

  targetOf(): WorkloadKey {
    return this.#keys[0]!;
  }

  finalReads(): readonly SimulatedCommand[] {
    return this.#keys.flatMap(({ key }) => [readAll(key), { kind: "get", key } as const]);
  }

  onDone(): void {}

  next(): SimulatedCommand {
    const random = this.#random;
    const { key } = random.pick(this.#keys);
    const draw = random.integer(100);
    if (draw < 25) return { kind: "get", key };
    if (draw < 35) return readAll(key);
    if (draw < 75) return this.#drawWrite(key);
    if (draw < 85) {
      const commands = this.#keys.map((each) => this.#drawWrite(each.key));
      return draw < 82 ? { kind: "batch", commands } : { kind: "script", commands, commits: true };
    }
    if (draw < 93 && this.#bit < PUT_UNIT) {
      const add = { kind: "add", name: "", amount: this.#bit, arithmetic: "integer" } as const;
      this.#bit *= 2;
      return { kind: "mutate", key, type: "text", steps: [add] };
    }
    const steps = Array.from({ length: random.between(1, MEMBERS_MAX) }, (): Step => {
      return { kind: "put", name: `member ${++this.#values}`, value: "", when: "always" };
    });
    return { kind: "mutate", key, type: "set", steps };
  }

  /** Returns the writes that follow a put in a pipeline. */
  followersOf(first: SimulatedCommand): readonly SimulatedCommand[] {
    return first.kind === "put" ? [this.#drawWrite(first.key), this.#drawWrite(first.key)] : [];
  }

  #drawWrite(key: string): PlainWrite {
    const random = this.#random;
    if (random.chance(0.15)) return { kind: "delete", key };
    const put = { kind: "put", key, value: `${++this.#values * PUT_UNIT}` } as const;
    return random.chance(0.4) ? { ...put, ttlMs: random.pick(TTLS_MS) } : put;
  }
}

/** Returns the names of the put, the increment or the members that a command writes. */
export function valuesWrittenBy(command: KeyCommand): readonly string[] {
  if (command.kind === "put") return valuesIn(Number(command.value));
  return (command.kind === "mutate" ? command.steps : []).flatMap((step) => {
    return step.kind === "add" ? valuesIn(step.amount) : step.kind === "put" ? step.name : [];
  });
}

/** Like `valuesWrittenBy`, for those that a reply includes. */
export function valuesShownBy({ type, values = [], parts = [], sum }: Reply): readonly string[] {
  if (type === "set") return parts.map(([name]) => name);
  return [...values, ...parts.map(([, value]) => value), sum ?? 0].map(Number).flatMap(valuesIn);
}

function valuesIn(number: number): readonly string[] {
  const rest = number % PUT_UNIT;
  const bits = Array.from({ length: BITS }, (_, at) => 1 << at).filter((bit) => (rest & bit) !== 0);
  const put = number > rest ? [`value ${number - rest}`] : [];
  return [...put, ...bits.map((bit) => `increment ${bit}`)];
}
