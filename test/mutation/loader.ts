/** The module hooks of a child. They load the instrumented modules, and replace `node:test`. */
import type { InitializeHook, LoadHook, ResolveHook } from "node:module";

/** The code of each instrumented module, by its URL. */
export type Modules = Readonly<Record<string, string>>;

const COLLECTOR = new URL("collected-tests.js", import.meta.url).href;
let modules: Modules = {};

export const initialize: InitializeHook<Modules> = (data) => void (modules = data);

export const resolve: ResolveHook = (specifier, context, next) => {
  const isReplaced = specifier === "node:test" && context.parentURL !== COLLECTOR;
  return next(isReplaced ? COLLECTOR : specifier, context);
};

export const load: LoadHook = (url, context, next) => {
  const source = modules[url];
  return source === undefined
    ? next(url, context)
    : { format: "module", source, shortCircuit: true };
};
