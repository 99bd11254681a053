/** Lists of keys as somebody sees them who may not read everything: all of a list, or none. */
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { ScanPages } from "../../client/api/scan.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { KeyPage, PageAsk } from "../../client/scan/key-pages.ts";
import { allows } from "./grant.ts";
import type { Token } from "./token.ts";
import type { TokenFile } from "./token-file.ts";

export class GuardedPages implements ScanPages {
  readonly #pages: ScanPages;
  readonly #file: TokenFile;
  readonly #token: Token;

  constructor(pages: ScanPages, file: TokenFile, token: Token) {
    this.#pages = pages;
    this.#file = file;
    this.#token = token;
  }

  async page(ask: PageAsk): Promise<KeyPage> {
    const { bucket, prefix = "" } = ask;
    refuseUnreadable(this.#file, this.#token, `${bucket}/${prefix}`);
    return this.#pages.page(ask);
  }

  cursorAt(key: Key): number {
    return this.#pages.cursorAt(key);
  }
}

/** Throws unless all keys that begin so may be read. It counts as a request. */
export function refuseUnreadable(file: TokenFile, shown: Token, under: string): void {
  const token = file.renewed(shown);
  if (token === undefined || !allows(token.grants, "read", under)) {
    const problem = `the token ${shown.name} does not allow to read all of these keys`;
    throw new GrammeError("FORBIDDEN", problem);
  }
  const {
    code,
    detail = "",
    retryAfterMs = 0,
  } = file.rates.refusal(token, performance.now()) ?? {};
  if (code !== undefined) throw new GrammeError(code, detail, { retryable: true, retryAfterMs });
}
