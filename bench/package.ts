/**
 * Measures the size of the npm package and the CPU time to import it. Each sample is a new process
 * that loads the bundle from the root of the repository, as an application would.
 */
import { execFileSync } from "node:child_process";
import { columns, type Measured, measuredOf } from "./record.ts";

export interface PackageResult {
  readonly tarballBytes: number;
  readonly unpackedBytes: number;
  readonly files: number;
  /** User and system time of all threads, without the startup of Node.js. */
  readonly cpuMs: Readonly<Record<string, Measured>>;
}

interface PackReport {
  readonly size: number;
  readonly unpackedSize: number;
  readonly entryCount: number;
}

const SAMPLES = 15;
const PROGRAMS = {
  "import gramme": 'await import("gramme")',
  "import gramme/client": 'await import("gramme/client")',
  "import gramme, open in memory": 'await (await import("gramme")).open({ memory: true })',
};

export function benchPackage(): PackageResult {
  const args = ["pack", "--dry-run", "--json", "--ignore-scripts"];
  const [report] = JSON.parse(execFileSync("npm", args, { encoding: "utf8" })) as [PackReport];
  const cpuMs = Object.entries(PROGRAMS).map(([name, statement]) => {
    const samples = Array.from({ length: SAMPLES }, () => cpuMsOf(statement));
    return [name, measuredOf(samples)] as const;
  });
  return {
    tarballBytes: report.size,
    unpackedBytes: report.unpackedSize,
    files: report.entryCount,
    cpuMs: Object.fromEntries(cpuMs),
  };
}

export function formatPackage(result: PackageResult): string {
  const { tarballBytes, unpackedBytes, files, cpuMs } = result;
  const rows = Object.entries(cpuMs).map(([name, { median, lowest, highest }]) => [
    name,
    ...[median, lowest, highest].map((ms) => ms.toFixed(0)),
  ]);
  const table = columns([["ms of CPU", "median", "lowest", "highest"], ...rows]);
  return `${tarballBytes} bytes packed, ${unpackedBytes} unpacked, ${files} files\n\n${table}`;
}

function cpuMsOf(statement: string): number {
  const program = `const before = process.cpuUsage();
    ${statement};
    const { user, system } = process.cpuUsage(before);
    process.stdout.write(String((user + system) / 1000), () => process.exit());`;
  const args = ["--input-type=module", "--eval", program];
  return Number(execFileSync(process.execPath, args, { encoding: "utf8" }));
}
