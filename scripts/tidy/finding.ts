/**
 * A rule violation, formatted as `path:line: message` so that terminals and editors link to it.
 * Rules return findings; only `scripts/tidy.ts` reads files and prints.
 */
export interface Finding {
  readonly path: string;
  readonly line: number;
  readonly message: string;
}

export function formatFinding(finding: Finding): string {
  return `${finding.path}:${finding.line}: ${finding.message}`;
}

/** Whether the file holds tests, or code that tests share. */
export function isTest(path: string): boolean {
  return /\.(test|fixture)\.ts$/.test(path);
}
