/**
 * Who may come in by a door for many, and how far.
 *
 *     Authorization: Bearer gramme_shop_…  ─▶  a pass: the way to what is stored, as his token
 *                                              allows it
 *
 * Without a file of tokens nobody is asked, and everybody has the same pass.
 */
import type { StoreLine } from "../../client/api/bucket.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { allows } from "./grant.ts";
import { GuardedDoor } from "./guarded-door.ts";
import { GuardedPages, refuseUnreadable } from "./guarded-pages.ts";
import type { Token } from "./token.ts";
import type { TokenFile } from "./token-file.ts";

/**
 * What somebody must show for a request to be looked at. With a `token` it is seen at each key what
 * that allows.
 */
export type Need = "nothing" | "token" | "admin";

/** The way to what is stored, made as narrow as it is for somebody. */
export type Pass = (line: StoreLine) => StoreLine;

/** Whoever asks has shown no token, or none that is good. */
export class StrangerError extends Error {
  override readonly name = "StrangerError";

  constructor() {
    super("this needs a token that is good here");
  }
}

const BEARER = /^Bearer +(\S+) *$/i;

const EVERYWHERE: Pass = (line) => line;
export const NOWHERE: Pass = () => {
  throw new StrangerError();
};

export class Gate {
  readonly file: TokenFile | undefined;

  constructor(file: TokenFile | undefined) {
    this.file = file;
  }

  /**
   * For what the header `authorization` says. Throws a StrangerError, or a FORBIDDEN for somebody
   * who is known and no operator.
   */
  admit(authorization: string | undefined, need: Need): Pass {
    const { file } = this;
    if (file === undefined) return EVERYWHERE;
    if (need === "nothing") return NOWHERE;
    const token = this.#tokenIn(authorization);
    if (token === undefined) throw new StrangerError();
    if (need === "admin" && !allows(token.grants, "admin", "")) {
      throw new GrammeError("FORBIDDEN", `the token ${token.name} is not one for admin`);
    }
    return passOf(file, token);
  }

  isStranger(authorization: string | undefined): boolean {
    return this.file !== undefined && this.#tokenIn(authorization) === undefined;
  }

  #tokenIn(authorization = ""): Token | undefined {
    return this.file?.find(BEARER.exec(authorization)?.[1] ?? "");
  }
}

function passOf(file: TokenFile, token: Token): Pass {
  return (line) => ({
    ...line,
    door: new GuardedDoor(line.door, file, token),
    pages: line.pages && new GuardedPages(line.pages, file, token),
    // Each key is read before it is told: a token that is taken back ends a watch there.
    news: line.news && {
      listen: (under, listener) => {
        refuseUnreadable(file, token, under);
        return line.news!.listen(under, listener);
      },
    },
  });
}
