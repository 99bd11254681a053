/**
 * What comes before a change that depends on what there is: as a deletion, it reads R owners first.
 * To trust the own row alone would leave standing what this node happened to miss.
 *
 *     gathering ──R owners answered──▶ the own row has what they have ──▶ the change begins
 *
 * Who adds, or sets a part whatever it was, needs none of that.
 */
import type { Instant } from "../../base/instant.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import { decodeChange } from "../../model/crdt/change.ts";
import { ChangeOperation } from "./change.ts";
import { GetOperation } from "./get.ts";
import type { Admitted, Operation } from "./operation.ts";

export class ChangeRead extends GetOperation {
  #isRead = false;

  static isNeeded({ request }: Admitted): boolean {
    const steps = decodeChange(request.value)?.steps ?? [];
    return steps.some((step) => {
      return step.kind !== "add" && (step.kind !== "put" || step.when !== "always");
    });
  }

  protected override onQuorum(now: Instant): void {
    const { desk, admitted } = this;
    const record = this.gather.merged();
    desk.replica.repair(admitted.place, { record, bytes: encodeRecord(record) });
    this.#isRead = true;
    desk.beginAnew(now, admitted.id);
  }

  override successor(admitted: Admitted): Operation | undefined {
    return this.#isRead ? new ChangeOperation(this.desk, admitted) : undefined;
  }
}
