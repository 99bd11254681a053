/** Reads the alert rules in deploy/monitoring/. */
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { parse } from "yaml";

interface AlertRule {
  readonly alert: string;
  readonly expr: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly runbook: string };
}

export const RULES_FILE: string = resolve("deploy/monitoring/alerts.yaml");

export const RULES: readonly AlertRule[] = (
  parse(readFileSync(RULES_FILE, "utf8")) as { groups: { rules: AlertRule[] }[] }
).groups.flatMap(({ rules }) => rules);
