/**
 * A member in one word: `n1=10.0.0.1:7400`, or `n1` alone where seeds find it; with a zone and a
 * weight where they matter: `n1=10.0.0.1:7400@rack-a*2`.
 */
import type { MemberSettings } from "../member-settings.ts";

/** Nothing for a word that is not written like that. */
export function parseMember(word: string): MemberSettings | undefined {
  const match = /^([^=@*:]+)(?:=([^@*]+))?(?:@([^*]+))?(?:\*(-?[0-9]+))?$/.exec(word.trim());
  if (match === null) return undefined;
  const [, id = "", address, zone, weight] = match;
  return {
    id,
    ...(address !== undefined && { address }),
    ...(zone !== undefined && { zone }),
    ...(weight !== undefined && { weight: Number(weight) }),
  };
}

export function formatMember({ id, address, zone, weight }: MemberSettings): string {
  const at = address === undefined ? "" : `=${address}`;
  return `${id}${at}${zone ? `@${zone}` : ""}${weight === undefined ? "" : `*${weight}`}`;
}
