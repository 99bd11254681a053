/** Sends a request at once and unchanged, outside of the runs and options of any connection. */
import { Call, type CallScope, type SuccessOutcome } from "../../../client/request/call.ts";
import type { AnyOptions } from "../../../client/request/call-options.ts";
import type { ClientRequest } from "../../../core/protocol/requests.ts";

export function sendRequest(
  scope: CallScope,
  request: ClientRequest,
  options: AnyOptions = {},
): Promise<SuccessOutcome> {
  return new Promise((resolve, reject) => {
    new Call(scope, request, options, { read: (done) => done, resolve, reject }).start();
  });
}
