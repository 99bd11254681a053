/** Checks the flags of the commands in this folder. */

export const NODES_MIN = 3;

export function integer(flag: string, text: string, min: number): number {
  const value = Number(text);
  if (Number.isInteger(value) && value >= min) return value;
  return refuse(`${flag} must be an integer of at least ${min} (got ${text})`);
}

export function among(flag: string, text: string, allowed: readonly string[]): readonly string[] {
  const names = text.split(",");
  if (names.every((name) => allowed.includes(name))) return names;
  return refuse(`${flag} must be among ${allowed.join()} (got ${text})`);
}

export function refuse(problem: string): never {
  console.error(problem);
  process.exit(2);
}
