/**
 * The door as somebody sees it who may not do everything: what his token does not allow is refused
 * before anybody is asked. A token that is taken back closes it at once.
 */
import type { RequestDoor, Settle } from "../../client/request/door.ts";
import type { DoorFailed } from "../../core/retry/door-outcome.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { allows, deedsOf } from "./grant.ts";
import type { Token } from "./token.ts";
import type { TokenFile } from "./token-file.ts";

/** No request of the door behind it has this number. */
const REFUSED = -1;

export class GuardedDoor implements RequestDoor {
  readonly #door: RequestDoor;
  readonly #file: TokenFile;
  readonly #token: Token;

  constructor(door: RequestDoor, file: TokenFile, token: Token) {
    this.#door = door;
    this.#file = file;
    this.#token = token;
  }

  submit(request: ClientRequest, settle: Settle): number {
    const refusal = this.#refusalFor(request);
    if (refusal === undefined) return this.#door.submit(request, settle);
    queueMicrotask(() => settle(refusal));
    return REFUSED;
  }

  cancel(id: number): void {
    if (id !== REFUSED) this.#door.cancel(id);
  }

  /** The door behind it is everybody's. */
  close(): Promise<void> {
    return Promise.resolve();
  }

  #refusalFor({ operation, key }: ClientRequest): DoorFailed | undefined {
    const token = this.#file.renewed(this.#token);
    const { name } = this.#token;
    if (token === undefined) return failed("FORBIDDEN", `the token ${name} is not good any more`);
    const deed = deedsOf(operation).find((each) => !allows(token.grants, each, key));
    if (deed === undefined) return this.#file.rates.refusal(token, performance.now());
    return failed("FORBIDDEN", `the token ${name} does not allow to ${deed} this key`);
  }
}
