/** Writes declared types as valibot schemas. `src/net/admin-rules.ts` explains the tags. */
import * as rules from "#src/net/admin-rules.ts";
import { type DeclaredType, type Field, type NamedType, resolved } from "./declared-type.ts";

export class SchemaWriter {
  /** The schemas of named types. Each comes after those that it uses. */
  readonly constants: Map<string, string> = new Map();

  /** Returns an expression. A strict schema rejects unknown fields, and any other drops them. */
  write(type: DeclaredType, isStrict = false): string {
    const write = (each: DeclaredType): string => this.write(each, isStrict);
    switch (type.kind) {
      case "named":
        return this.#named(type, isStrict);
      case "literal":
        return `v.literal(${type.text})`;
      case "array":
        return `rules.list(${write(type.item)})`;
      case "tuple":
        return `v.strictTuple([${type.items.map(write).join(", ")}])`;
      case "record":
        if (type.value.kind === "never") return write({ kind: "object", fields: [] });
        return `v.record(${write(type.key)}, ${write(type.value)})`;
      case "object": {
        const lines = type.fields.map((field) => `${field.name}: ${this.#field(field, isStrict)}`);
        return `v.${isStrict ? "strictObject" : "object"}(${objectText(lines)})`;
      }
      case "union": {
        const { items } = type;
        if (items.length === 1) return write(items[0]!);
        if (items.every((item) => item.kind === "literal")) {
          return `v.picklist([${items.map(({ text }) => text).join(", ")}])`;
        }
        return `v.union([${items.map(write).join(", ")}])`;
      }
      default:
        return `v.${type.kind}()`;
    }
  }

  #named(type: NamedType, isStrict: boolean): string {
    const { name } = type;
    const rule = name.replace(/\B[A-Z]/g, "_$&").toUpperCase();
    if (rule in rules) return `rules.${rule}`;
    const schema = this.write(type.read(), isStrict);
    if (isStrict || resolved(type).kind === "record") return schema;
    if ((this.constants.get(name) ?? schema) !== schema) {
      throw new Error(`two types have the name ${name}; rename one of them`);
    }
    this.constants.set(name, schema);
    return name;
  }

  #field({ type, isOptional, tags }: Field, isStrict: boolean): string {
    const options = type.kind === "union" ? type.items : [type];
    const items = options.filter(({ kind }) => kind !== "undefined");
    let schema = this.write({ kind: "union", items }, isStrict);
    for (const [tag, word] of tags) {
      const value = /^\d/.test(word) ? word : `rules.${word}`;
      if (tag === "schema") schema = value;
      else if (tag === "maxItems") schema = `${schema.slice(0, -1)}, ${value})`;
      else schema = `v.pipe(${schema}, v.${tag}(${value}))`;
    }
    if (items.length === options.length) return isOptional ? `v.exactOptional(${schema})` : schema;
    return isOptional ? `v.optional(${schema})` : `rules.orUndefined(${schema})`;
  }
}

export function objectText(entries: readonly string[]): string {
  const lines = entries.map((entry) => `  ${entry.replaceAll("\n", "\n  ")},\n`);
  return entries.length === 0 ? "{}" : `{\n${lines.join("")}}`;
}
