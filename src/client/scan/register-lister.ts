/**
 * The keys of `cas` buckets in a partition, as its owners name them: also those that were deleted,
 * which only a read can tell.
 */
import { failed } from "../../core/protocol/outcomes.ts";
import { KeyUnion } from "./key-union.ts";
import type { KeyLister, KeyRange } from "./partition-keys.ts";
import type { PatientCalls } from "./patient-calls.ts";
import { RegisterKeys } from "./register-keys.ts";
import { ScanFailure } from "./scan-failure.ts";

export class RegisterLister implements KeyLister {
  readonly #registers: RegisterKeys;

  constructor(calls: PatientCalls) {
    this.#registers = new RegisterKeys(calls);
  }

  async of({ partition, under, from }: KeyRange): Promise<KeyUnion> {
    const { keys, problem } = await this.#registers.of(partition);
    if (problem !== undefined) {
      throw new ScanFailure(failed("QUORUM_NOT_MET", `keys may be missing: ${problem}`));
    }
    const union = new KeyUnion(from);
    const named = [...keys].filter((key) => key.startsWith(under));
    union.add({ records: [], damaged: named });
    return union;
  }
}
