/**
 * Reads the type of a JSON document from the sources. It supports the part of TypeScript that such
 * documents need, and throws for anything else. The established schema generators need the
 * JavaScript API of the compiler, which TypeScript 7 does not have.
 */
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import { parseAst } from "rolldown/parseAst";
import type { ESTree } from "rolldown/utils";

export type DeclaredType =
  | { readonly kind: "string" | "number" | "boolean" | "null" | "undefined" | "never" }
  | { readonly kind: "literal"; readonly text: string }
  | { readonly kind: "array"; readonly item: DeclaredType }
  | { readonly kind: "tuple" | "union"; readonly items: readonly DeclaredType[] }
  | { readonly kind: "record"; readonly key: DeclaredType; readonly value: DeclaredType }
  | { readonly kind: "object"; readonly fields: readonly Field[] }
  | NamedType;

/** Its parts are read on demand, so a type that nobody needs may use any syntax. */
export interface NamedType {
  readonly kind: "named";
  readonly name: string;
  readonly typeArguments: readonly DeclaredType[];
  readonly read: () => DeclaredType;
}

export interface Field {
  readonly name: string;
  readonly type: DeclaredType;
  readonly isOptional: boolean;
  /** The tags of its comment, each with one word as its value. */
  readonly tags: ReadonlyMap<string, string>;
}

export function resolved(type: DeclaredType): Exclude<DeclaredType, NamedType> {
  return type.kind === "named" ? resolved(type.read()) : type;
}

export function fieldsOf(type: DeclaredType): readonly Field[] {
  const object = resolved(type);
  if (object.kind !== "object") throw new Error(`expected an object type, got ${object.kind}`);
  return object.fields;
}

/** A later field replaces an earlier one with the same name. */
function merged(types: readonly DeclaredType[]): DeclaredType {
  const byName = new Map(types.flatMap(fieldsOf).map((field) => [field.name, field]));
  return { kind: "object", fields: [...byName.values()] };
}

function isNamedBy(keys: DeclaredType, field: Field): boolean {
  const type = resolved(keys);
  if (type.kind === "union") return type.items.some((item) => isNamedBy(item, field));
  return type.kind === "literal" && type.text === `"${field.name}"`;
}

export class TypeSource {
  static readonly #byPath = new Map<string, TypeSource>();
  readonly #path: string;
  readonly #code: string;
  readonly #statements: ESTree.Program["body"];

  private constructor(path: string) {
    this.#path = path;
    this.#code = readFileSync(path, "utf8");
    this.#statements = parseAst(this.#code, { lang: "ts" }, path).body;
  }

  static at(path: string): TypeSource {
    if (!this.#byPath.has(path)) this.#byPath.set(path, new TypeSource(path));
    return this.#byPath.get(path)!;
  }

  /** Returns a type, or the type of a constant, that the file declares or imports. */
  read(name: string): DeclaredType {
    for (const statement of this.#statements) {
      const node = statement.type === "ExportNamedDeclaration" ? statement.declaration : statement;
      if (node?.type === "ImportDeclaration") {
        if (!node.specifiers.some(({ local }) => local.name === name)) continue;
        return TypeSource.at(posix.join(posix.dirname(this.#path), node.source.value)).read(name);
      }
      if (node?.type === "TSInterfaceDeclaration" && node.id.name === name) {
        return merged([...node.extends, node.body].map((each) => this.#typeOf(each)));
      }
      if (node?.type === "TSTypeAliasDeclaration" && node.id.name === name) {
        return this.#typeOf(node.typeAnnotation);
      }
      const constant = node?.type === "VariableDeclaration" ? node.declarations[0] : undefined;
      if (constant?.init && this.#text(constant.id) === name) return this.#typeOf(constant.init);
    }
    throw new Error(`${this.#path} neither declares nor imports ${name}`);
  }

  #typeOf(node: ESTree.Node): DeclaredType {
    const all = (nodes: readonly (ESTree.Node | null)[] = []): DeclaredType[] =>
      nodes.map((each) => this.#typeOf(each!));
    const text = this.#text(node);
    if (/^(string|number|boolean|null|undefined|never)$/.test(text)) {
      return { kind: text } as DeclaredType;
    }
    switch (node.type) {
      case "Literal":
      case "TSLiteralType":
        return { kind: "literal", text };
      case "TSAsExpression":
        return this.#typeOf(node.expression);
      case "ArrayExpression":
        return { kind: "array", item: { kind: "union", items: all(node.elements) } };
      case "TSTypeQuery":
        return this.read(this.#text(node.exprName));
      case "TSTypeOperator":
        if (node.operator === "readonly") return this.#typeOf(node.typeAnnotation);
        break;
      case "TSArrayType":
        return { kind: "array", item: this.#typeOf(node.elementType) };
      case "TSTupleType":
        return { kind: "tuple", items: all(node.elementTypes) };
      case "TSNamedTupleMember":
        return this.#typeOf(node.elementType);
      case "TSUnionType":
        return { kind: "union", items: all(node.types) };
      case "TSIntersectionType":
        return merged(all(node.types));
      case "TSTypeLiteral":
        return this.#objectOf(node.start, node.members);
      case "TSInterfaceBody":
        return this.#objectOf(node.start, node.body);
      case "TSTypeReference":
        return this.#reference(this.#text(node.typeName), all(node.typeArguments?.params));
      case "TSInterfaceHeritage":
        return this.#reference(this.#text(node.expression), all(node.typeArguments?.params));
      case "TSIndexedAccessType": {
        const owner = resolved(this.#typeOf(node.objectType));
        if (owner.kind === "array") return owner.item;
        return fieldsOf(owner).find((each) => isNamedBy(this.#typeOf(node.indexType), each))!.type;
      }
      default:
    }
    throw this.#unsupported(node);
  }

  #reference(name: string, typeArguments: readonly DeclaredType[]): DeclaredType {
    const [first, second] = typeArguments as [DeclaredType, DeclaredType];
    if (name === "Record") return { kind: "record", key: first, value: second };
    if (name === "Readonly" || (name === "Partial" && first.kind === "record")) return first;
    if (name === "Pick" || name === "Omit") {
      const isKept = (field: Field): boolean => isNamedBy(second, field) === (name === "Pick");
      return { kind: "object", fields: fieldsOf(first).filter(isKept) };
    }
    return { kind: "named", name, typeArguments, read: () => this.read(name) };
  }

  #objectOf(start: number, members: readonly ESTree.TSSignature[]): DeclaredType {
    const fields = members.map((member, index): Field => {
      if (member.type !== "TSPropertySignature") throw this.#unsupported(member);
      const comment = this.#code.slice(members[index - 1]?.end ?? start, member.start);
      const tags = [...comment.matchAll(/ @(\w+) (\w+)/g)];
      return {
        name: this.#text(member.key),
        type: this.#typeOf(member.typeAnnotation!.typeAnnotation),
        isOptional: member.optional,
        tags: new Map(tags.map(([, tag, value]) => [tag!, value!])),
      };
    });
    return { kind: "object", fields };
  }

  #text({ start, end }: ESTree.Span): string {
    return this.#code.slice(start, end);
  }

  #unsupported(node: ESTree.Span): Error {
    return new Error(`${this.#path}: "${this.#text(node)}" has no schema; use a simpler type`);
  }
}
