/** An invalid setting: its key, its value, the problem, and how to fix it. */
export class SettingsError extends Error {
  override readonly name = "SettingsError";
  readonly field: string;
  /** Undefined if the value is missing or must not be shown. */
  readonly value: unknown;
  readonly remedy: string;

  constructor(field: string, value: unknown, problem: string, remedy: string) {
    super(`${field}: ${problem}${value === undefined ? "" : ` (got ${formatValue(value)})`}`);
    this.field = field;
    this.value = value;
    this.remedy = remedy;
  }
}

function formatValue(value: unknown): string {
  return (JSON.stringify(value) ?? String(value)).slice(0, 200);
}
