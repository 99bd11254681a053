/**
 * Which registers a partition has: its owners name them, page by page, until so many have named all
 * of theirs that none can be missing.
 *
 *     n1 ─▶ a, b       ┐
 *     n2 ─▶ b, c       ├─▶ a, b, c: any majority of the three has one of these two
 *     n3 is away       ┘
 *
 * Who knows of no register in any partition is not asked again in that epoch: what is made later
 * need not be in the backup, but it may be given partitions that have some. So a cluster without
 * any is asked one question a node.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { isEnough } from "../../core/consensus/cas/carrier.ts";
import type { Holders } from "../../core/model/ring/change.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { LISTS, type RegisterKeysTold } from "../../core/wire/copy-codec.ts";
import type { PatientCalls } from "./patient-calls.ts";

export interface NamedRegisters {
  /** Also of those that were deleted. */
  readonly keys: ReadonlySet<Key>;
  /** Why there may be others; nothing when there are none. */
  readonly problem: string | undefined;
}

/** An owner that has named all that it knows. */
type Teller = Pick<RegisterKeysTold, "isUsed" | "isWhole">;

/** Why an owner does not count. */
interface Lack {
  readonly problem: string;
  /** It may count in a moment. Silence has been waited for already. */
  readonly isPassing: boolean;
}

const AGAIN_MS = 100;
const TRIES_MAX = 50;
const NONE: Teller = { isUsed: false, isWhole: false };

export class RegisterKeys {
  readonly #calls: PatientCalls;
  /** The epoch in which they said so. */
  readonly #withNone: Map<NodeId, number> = new Map();

  constructor(calls: PatientCalls) {
    this.#calls = calls;
  }

  async of(partition: number): Promise<NamedRegisters> {
    const keys = new Set<Key>();
    for (let tries = 1; ; tries++) {
      const holders = this.#calls.door.layout().holders(partition);
      const told = new Map<NodeId, Teller>();
      const lacks: Lack[] = [];
      const askOne = async (owner: NodeId): Promise<void> => {
        const answer = await this.#askOwner(partition, owner, keys);
        if ("problem" in answer) return void lacks.push(answer);
        told.set(owner, answer);
        const problem = `${owner} may have lost some`;
        if (!answer.isWhole) lacks.push({ problem, isPassing: true });
      };
      await Promise.all(holders.all.map(askOne));
      if (areAllNamed(holders, told, keys)) return { keys, problem: undefined };
      if (tries === TRIES_MAX || !lacks.some(({ isPassing }) => isPassing)) {
        return { keys, problem: lacks.map(({ problem }) => problem).join("; ") };
      }
      // Registers may be in use since it was asked.
      for (const owner of holders.all) this.#withNone.delete(owner);
      await sleep(AGAIN_MS);
    }
  }

  async #askOwner(partition: number, owner: NodeId, keys: Set<Key>): Promise<Teller | Lack> {
    if (this.#withNone.get(owner) === this.#calls.door.layout().epoch) return NONE;
    const list = Math.floor(Math.random() * LISTS);
    for (let page = 0; ; page++) {
      const { epoch } = this.#calls.door.layout();
      const question = { kind: "register-keys-ask", epoch, partition, list, page } as const;
      const answer = await this.#calls.ask(owner, question);
      if (answer.kind === "unanswered") return { problem: answer.problem, isPassing: false };
      if (answer.kind !== "register-keys-told") {
        const reason = answer.kind === "copy-refused" ? answer.reason : answer.kind;
        return { problem: `${owner} refuses: ${reason}`, isPassing: true };
      }
      for (const key of answer.keys) keys.add(key);
      if (answer.isNone) this.#withNone.set(owner, epoch);
      if (answer.isLast) return answer;
    }
  }
}

function areAllNamed(
  { owners, coOwners }: Holders,
  told: ReadonlyMap<NodeId, Teller>,
  keys: ReadonlySet<Key>,
): boolean {
  // As soon as there are registers, the owners hear of it.
  const isUsed = keys.size > 0 || [...told.values()].some((teller) => teller.isUsed);
  if (!isUsed && told.size > 0) return true;
  // While it moves, what is new may be with a majority of those alone to whom it goes.
  return [owners, coOwners].every((set) => {
    return isEnough(set, new Map([...told].filter(([owner]) => set.includes(owner))));
  });
}
