/** Checks the alert rules with promtool, and that each has a unit test and a runbook entry. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { parse } from "yaml";
import { debianProgram } from "../../support/programs.ts";
import { RULES, RULES_FILE } from "./alert-rules.ts";
import { PROBLEM_KINDS } from "#src/core/node/reports/problems.ts";

interface RuleTests {
  readonly tests: readonly {
    readonly alert_rule_test: readonly { alertname: string; exp_alerts: readonly object[] }[];
  }[];
}

const RULE_TESTS = "deploy/monitoring/alerts.test.yaml";
const RUNBOOK = "docs/reference/alerts.md";
const promtool = debianProgram("promtool", "prometheus");

test("alerts: the rules are valid and pass their unit tests", promtool, () => {
  for (const args of [
    ["check", "rules", "--lint-fatal", RULES_FILE],
    ["test", "rules", RULE_TESTS],
  ]) {
    const { status, stdout, stderr } = spawnSync(promtool.path, args, { encoding: "utf8" });
    assert.equal(status, 0, stdout + stderr);
  }
});

test("alerts: every rule has a unit test in which it fires, and one in which it does not", () => {
  const { tests } = parse(readFileSync(RULE_TESTS, "utf8")) as RuleTests;
  const cases = tests.flatMap((each) => each.alert_rule_test);
  for (const { alert } of RULES) {
    const own = cases.filter(({ alertname }) => alertname === alert);
    const fires = new Set(own.map((each) => each.exp_alerts.length > 0));
    assert.deepEqual(fires, new Set([false, true]), alert);
  }
});

test("alerts: every rule links to its own runbook entry, which states its severity", () => {
  const entries = [...readFileSync(RUNBOOK, "utf8").matchAll(/^### (.+)\n\n(?:\*\*(\w+)\.)?/gm)];
  assert.deepEqual(
    RULES.map(({ alert, annotations, labels }) => [alert, annotations.runbook, labels.severity]),
    entries.map(([, name = "", severity = ""]) => {
      return [name, `${RUNBOOK}#${name.toLowerCase()}`, severity.toLowerCase()];
    }),
  );
});

test("alerts: every problem has a rule, and is documented with it", () => {
  const page = readFileSync("docs/reference/health.md", "utf8");
  for (const [code, { level, alert }] of Object.entries(PROBLEM_KINDS)) {
    assert.ok(
      RULES.some((rule) => rule.alert === alert),
      alert,
    );
    assert.match(page, new RegExp(`^\\| \`${code}\` \\| ${level} \\| .* \\[${alert}\\]`, "m"));
  }
});
