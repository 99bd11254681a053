/**
 * Reads the configuration again on SIGHUP, and applies the settings that are declared as
 * reloadable. It reports every other change with what it needs. If the configuration is invalid,
 * nothing changes. See docs/reference/configuration.md.
 */
import { statSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import type { Command } from "commander";
import { SETTINGS } from "../../server/config/process-settings.ts";
import { formatSettingValue, howToApply, type Setting } from "../../server/config/setting.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { NodeLog } from "../../server/runtime/node-log.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { errorDocument } from "../shared/failure.ts";
import { checkSettings, readStartConfig, type ResolvedConfig } from "./resolved-config.ts";

export class SettingsReloader {
  readonly #command: Command;
  readonly #log: NodeLog;
  readonly #initial: ResolvedConfig;
  /** The settings in effect. */
  #current: ResolvedConfig;
  #node: RunningNode | undefined = undefined;
  /** Reloads run one at a time, so that the latest one wins. */
  #latest: Promise<void> = Promise.resolve();

  constructor(command: Command, config: ResolvedConfig, log: NodeLog) {
    this.#command = command;
    this.#log = log;
    this.#initial = config;
    this.#current = config;
  }

  /** Applies the reloads that happened while the node was starting, and all later ones. */
  attach(node: RunningNode | undefined): void {
    this.#node = node;
    if (this.#current !== this.#initial) this.#apply();
  }

  reload(): void {
    this.#latest = this.#latest.then(() => this.#reload());
  }

  async #reload(): Promise<void> {
    const previous = this.#current;
    let read: ResolvedConfig;
    try {
      read = await this.#read();
      this.#current = withReloadable(previous, read);
    } catch (error) {
      const { message, remedy } = errorDocument(error);
      const problem = remedy ? `${message}; ${remedy}` : message;
      return this.#log.onEvent({ kind: "reload-failed", subject: "settings", problem });
    }
    this.#apply();
    for (const setting of SETTINGS) {
      const reason = this.#whyNotApplied(setting, read);
      if (reason === undefined) continue;
      this.#log.onEvent({ kind: "setting-not-applied", setting: setting.name, reason });
    }
    const summary = summarize(previous, this.#current);
    this.#log.onEvent({ kind: "reloaded", subject: "settings", summary });
  }

  #read(): Promise<ResolvedConfig> {
    const file = this.#command.getOptionValue("config") as string | undefined;
    // A pipe would now be empty, which would reset every setting to its default.
    if (file !== undefined && statSync(file, { throwIfNoEntry: false })?.isFile() === false) {
      throw new CommandError(EXIT.usage, `--config ${file}: only a regular file can be read again`);
    }
    return readStartConfig(this.#command);
  }

  #apply(): void {
    const { process: own, resolved } = this.#current;
    Object.assign(this.#log, own.log);
    this.#node?.reload(resolved);
  }

  /** Returns undefined unless the setting has changed since the start, without taking effect. */
  #whyNotApplied(setting: Setting, read: ResolvedConfig): string | undefined {
    const initial = this.#initial;
    const { name, isReloadable } = setting;
    const { value, source, overridden } = read.configured.get(name) ?? {};
    const unchanged = [value, initial.configured.get(name)?.overridden?.value];
    if (overridden && !unchanged.some((each) => isDeepStrictEqual(each, overridden.value))) {
      return `${source} overrides ${overridden.source}`;
    }
    const isChanged =
      !isDeepStrictEqual(valueOf(read, setting), valueOf(initial, setting)) ||
      (name === "secretFile" && read.node.secret !== initial.node.secret);
    return isChanged && !isReloadable ? `to change it: ${howToApply(setting)}` : undefined;
  }
}

/** Returns `current` with the reloadable settings of `read`. Throws if they do not fit together. */
function withReloadable(current: ResolvedConfig, read: ResolvedConfig): ResolvedConfig {
  const entries = SETTINGS.flatMap(({ name, isReloadable }) => {
    const entry = (isReloadable ? read : current).configured.get(name);
    return entry === undefined ? [] : [[name, entry] as const];
  });
  const { id, dataDir } = current.node;
  return checkSettings(new Map(entries), { id, ...(dataDir !== undefined && { dataDir }) });
}

function summarize(previous: ResolvedConfig, current: ResolvedConfig): string {
  const changes = SETTINGS.flatMap((setting) => {
    const [from, to] = [valueOf(previous, setting), valueOf(current, setting)];
    if (isDeepStrictEqual(from, to)) return [];
    const format = (value: unknown): string => formatSettingValue(setting, value);
    return `${setting.name} changed from ${format(from)} to ${format(to)}`;
  });
  return changes.join(", ") || "no setting has changed";
}

function valueOf({ configured, resolved }: ResolvedConfig, setting: Setting): unknown {
  // Its default follows the limit of the container, which can change too.
  if (setting.name === "maxMemory") return resolved.maxMemory;
  return configured.get(setting.name)?.value ?? setting.default;
}
