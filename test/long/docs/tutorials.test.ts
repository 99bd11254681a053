/**
 * Runs the commands and programs of README.md and of every tutorial, and compares their output with
 * the page. test/support/markdown-steps.ts describes the supported code blocks and wildcards.
 *
 * Each page runs in a temporary directory that links to this checkout's build, with free ports in
 * place of the default ones.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  copyFileSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import {
  type CommandStep,
  type FileStep,
  matchesOutput,
  parseSteps,
} from "../../support/markdown-steps.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { redisProgram } from "../../support/programs.ts";

const TUTORIALS = readdirSync("docs/tutorial").map((file) => `docs/tutorial/${file}`);

/** This command skips its first steps, because the checkout is already installed and built. */
const START_COMMAND = "npm ci && npm start";
/** test/long/package/ covers packing and installing. */
const SKIPPED_COMMAND = /^npm (?:ci && npm (?:test|pack)|install \/path\/to\/\S+\.tgz)$/;

/** npx takes more CPU time than most commands, so the other pages start its programs directly. */
const NPX_PAGE = "docs/tutorial/redis-client.md";

/** The native, HTTP and Redis ports of five nodes of `gramme dev`, its console, and an example. */
const DEFAULT_PORTS = [
  7400, 7401, 7402, 7403, 7404, 7480, 7481, 7482, 7483, 7484, 6379, 6380, 6381, 6382, 6383, 7479,
  3000,
];
/** These commands keep running, as if in a terminal of their own. */
const SERVER_COMMAND = /\bgramme(?:\.js)? (?:dev|start|backup .*--follow)\b|\/main\.ts$/;
const COMMAND_TIMEOUT_MS = 60_000;
const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** A shell command in its own process group, so that its child processes can be killed with it. */
class Shell {
  /** Standard output and standard error, interleaved as in a terminal. */
  output = "";
  readonly exitCode: Promise<unknown>;
  readonly #pid: number;
  #isRunning = true;

  constructor(command: string, cwd: string, env: NodeJS.ProcessEnv) {
    const child = spawn("sh", ["-c", `exec 2>&1; ${command}`], {
      cwd,
      env,
      detached: true,
      stdio: ["ignore", "pipe", "ignore"],
    });
    child.stdout.setEncoding("utf8").on("data", (text: string) => (this.output += text));
    this.#pid = child.pid!;
    this.exitCode = once(child, "close").then(([code]: unknown[]) => {
      this.#isRunning = false;
      return code;
    });
  }

  kill(): void {
    try {
      if (this.#isRunning) process.kill(-this.#pid, "SIGKILL");
    } catch (error) {
      // The group can exit just before the "close" event.
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }
}

/** A temporary directory that behaves like the root of a built clone. */
class Sandbox {
  readonly #dir = mkdtempSync(join(tmpdir(), "gramme-tutorial-"));
  readonly #shells: Shell[] = [];
  readonly #basePort: number;

  constructor(basePort: number) {
    this.#basePort = basePort;
    for (const name of ["package.json", "tsconfig.json"]) copyFileSync(name, join(this.#dir, name));
    for (const name of ["dist", "examples", "node_modules"]) {
      symlinkSync(resolve(name), join(this.#dir, name));
    }
    // Process groups do not receive the signals of this process, so pass them on.
    for (const signal of STOP_SIGNALS) process.on(signal, this.#abort);
  }

  replacePorts(text: string): string {
    const pattern = new RegExp(`\\b(?:${DEFAULT_PORTS.join("|")})\\b`, "g");
    return text.replace(pattern, (port) => String(this.#port(Number(port))));
  }

  /** Saves a program, and checks its types. */
  async save({ name, source }: FileStep): Promise<void> {
    writeFileSync(join(this.#dir, name), source);
    if (!/\.[jt]s$/.test(name)) return;
    // test/long/package/ checks the declaration files, which takes most of the time.
    const flags = "--ignoreConfig --target esnext --types node --checkJs --noEmit --skipLibCheck";
    await this.#runToEnd(`node_modules/.bin/tsc ${flags} --allowImportingTsExtensions ${name}`, "");
  }

  async run({ command, output, retries }: CommandStep): Promise<void> {
    if (SKIPPED_COMMAND.test(command)) return;
    const line = command === START_COMMAND ? startScriptWithoutBuild() : command;
    if (SERVER_COMMAND.test(line)) await this.#startServer(line, output);
    else if (retries) await eventually(line, () => this.#runToEnd(line, output));
    else await this.#runToEnd(line, output);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const shell of this.#shells) shell.kill();
    await Promise.all(this.#shells.map((shell) => shell.exitCode));
    rmSync(this.#dir, { recursive: true, force: true, maxRetries: 5 });
    for (const signal of STOP_SIGNALS) process.off(signal, this.#abort);
  }

  readonly #abort = (): void => {
    void this[Symbol.asyncDispose]().finally(() => process.exit(1));
  };

  async #runToEnd(command: string, expected: string | undefined): Promise<void> {
    const shell = this.#spawn(command);
    const timer = setTimeout(() => shell.kill(), COMMAND_TIMEOUT_MS);
    const exitCode = await shell.exitCode;
    clearTimeout(timer);
    if (expected !== undefined) assertOutput(command, expected, shell.output);
    const shouldFail = expected?.startsWith("error:") === true;
    const message = `${command} exited with ${String(exitCode)}:\n${shell.output}`;
    assert.equal(exitCode !== 0, shouldFail, message);
  }

  async #startServer(command: string, expected: string | undefined): Promise<void> {
    assert.ok(expected !== undefined, `the page must show the ready line of ${command}`);
    const shell = this.#spawn(command);
    // Nodes may log events before and after the lines shown.
    const check = async (): Promise<void> =>
      assertOutput(command, `...\n${expected}\n...`, shell.output);
    await eventually(command, check, COMMAND_TIMEOUT_MS);
  }

  #spawn(command: string): Shell {
    const inherited = Object.entries(process.env).filter(
      ([name]) => !/^(?:GRAMME_|NODE_TEST|FORCE_COLOR|npm_)/i.test(name),
    );
    const shell = new Shell(command, this.#dir, {
      ...Object.fromEntries(inherited),
      GRAMME_BASE_PORT: String(this.#port(7400)),
      GRAMME_HTTP_PORT: String(this.#port(7480)),
      GRAMME_CONSOLE_PORT: String(this.#port(7479)),
      GRAMME_REDIS_PORT: String(this.#port(6379)),
      GRAMME_NODE: at(this.#port(7400)),
      PORT: String(this.#port(3000)),
      // Makes redis-cli format its replies as it does in a terminal.
      FAKETTY: "1",
      // Keeps npx away from the network and from the user's cache.
      npm_config_cache: join(this.#dir, ".npm"),
      npm_config_offline: "true",
      npm_config_update_notifier: "false",
    });
    this.#shells.push(shell);
    return shell;
  }

  #port(defaultPort: number): number {
    return this.#basePort + DEFAULT_PORTS.indexOf(defaultPort);
  }
}

for (const page of ["README.md", ...TUTORIALS]) {
  const markdown = readFileSync(page, "utf8");
  const skip = /^(?:\$ )?redis-cli /m.test(markdown) && redisProgram("redis-cli").skip;
  test(`the code blocks of ${page} run and print the output shown`, { skip }, async () => {
    await using sandbox = new Sandbox(await freeBasePort(DEFAULT_PORTS.length));
    const steps = parseSteps(sandbox.replacePorts(markdown));
    assert.ok(steps.length > 1, "the page has too few code blocks to run");
    const files = steps.filter((step) => step.kind === "file");
    for (const step of steps) {
      if (step.kind === "file") await sandbox.save(step);
      else await sandbox.run(page === NPX_PAGE ? step : withoutNpx(step));
    }
    for (const { name } of files) {
      const command = `node ${name}`;
      const isRun = steps.some((step) => step.kind === "command" && step.command === command);
      const isImported = files.some(({ source }) => source.includes(`from "./${name}"`));
      assert.ok(isRun || isImported, `the page never runs ${name}`);
    }
  });
}

test("the first program of each tutorial is plain JavaScript", () => {
  for (const page of TUTORIALS) {
    const first = parseSteps(readFileSync(page, "utf8")).find((step) => step.kind === "file");
    if (first !== undefined) assert.match(first.name, /\.js$/, page);
  }
});

test("a code block that cannot be run is an error", () => {
  for (const markdown of [
    "```python\nprint(1)\n```",
    "```\nls\n```",
    "```text\noutput without a command\n```",
    "```console\noutput without a command\n```",
    "1. A list item\n   ```sh\n   ls\n   ```",
    "A paragraph\n\n    ls",
  ]) {
    assert.throws(() => parseSteps(markdown), /cannot run/, markdown);
  }
});

test("output must match exactly, except for wildcards and spacing", () => {
  assert.ok(matchesOutput("a ... (c)\n...\nz", "a  b (c)\n\nx\ny\nz\n"));
  assert.ok(matchesOutput("a\n...", "a"));
  assert.ok(!matchesOutput("a ... c", "a b\nb c"));
  assert.ok(!matchesOutput("a.c", "abc"));
  assert.ok(!matchesOutput("a", "a\nb"));
  assert.ok(!matchesOutput("", "a"));
});

/** The pages assume the pace of a reader, so a pause replaces the startup time of npx. */
function withoutNpx(step: CommandStep): CommandStep {
  const command = step.command.replaceAll("npx gramme ", "dist/bin/gramme.js ");
  return command === step.command ? step : { ...step, command: `sleep 1; ${command}` };
}

function assertOutput(command: string, expected: string, actual: string): void {
  const message = `$ ${command}\nThe page shows:\n${expected}\nThe command printed:\n${actual}`;
  assert.ok(matchesOutput(expected, actual), message);
}

function startScriptWithoutBuild(): string {
  const { scripts } = JSON.parse(readFileSync("package.json", "utf8")) as {
    readonly scripts: { readonly start: string };
  };
  return scripts.start.replace("tsc -b --noCheck && node dist/scripts/bundle.js && ", "");
}
