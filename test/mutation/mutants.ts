/**
 * Finds the mutants of a source file, and compiles all of them into one module. Each place that can
 * change calls a probe (`probes.ts`), which applies the change only while its mutant is active.
 */
import { createHash } from "node:crypto";
import { parseAst } from "rolldown/parseAst";
import { transformSync } from "rolldown/utils";

export interface Mutant {
  /** The number by which the probes know the mutant. */
  readonly id: number;
  readonly path: string;
  readonly line: number;
  /** The function and the change. Unlike the line, it survives edits elsewhere in the file. */
  readonly name: string;
  /** A hash of the function's text. */
  readonly version: string;
  /** The safety rules whose comments precede a statement that contains the change. */
  readonly rules: readonly string[];
}

interface SyntaxNode {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly [field: string]: unknown;
}

/** What the nodes above a node say about it. */
interface Scope {
  /** The outermost function around the node. */
  readonly owner: { readonly name: string; readonly version: string } | undefined;
  readonly rules: readonly string[];
  /** Whether the node's value is used as a condition. */
  readonly isCondition: boolean;
}

const BOUNDARIES: Readonly<Record<string, string>> = { "<": "<=", "<=": "<", ">": ">=", ">=": ">" };
const OPPOSITES: Readonly<Record<string, string>> = {
  min: "max",
  max: "min",
  some: "every",
  every: "some",
};
const ACCUMULATOR = /^Math\.(min|max)$|\.join$|^joinContexts$/;
const COMPARISON = /^([<>]=?|[=!]==|in)$/;
const RULE_COMMENT = /\bRule ([A-Z]\d+):/g;
const QUOTE_LENGTH_MAX = 70;

/** Appends the mutants of a TypeScript file to `mutants`, and returns the JavaScript module. */
export function instrument(path: string, source: string, mutants: Mutant[]): string {
  const program = parseAst(source, { lang: "ts" }) as unknown as SyntaxNode;
  const scope = { owner: undefined, rules: [], isCondition: false };
  const text = new Instrumenter(path, source, mutants).print(program, scope);
  const { code, errors } = transformSync(path, text, { tsconfig: false });
  if (errors.length > 0) throw new Error(`${path} does not compile: ${errors[0]!.message}`);
  return code.replaceAll(/((?:from |import\()"[^"]*)\.ts"/g, '$1.js"');
}

export function hashOf(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 12);
}

class Instrumenter {
  readonly #path: string;
  readonly #source: string;
  readonly #mutants: Mutant[];
  readonly #nameCounts: Map<string, number> = new Map();

  constructor(path: string, source: string, mutants: Mutant[]) {
    this.#path = path;
    this.#source = source;
    this.#mutants = mutants;
  }

  /** Returns the text of a node with its probes. */
  print(node: SyntaxNode, outer: Scope): string {
    const scope = { ...outer, owner: outer.owner ?? this.#ownerOf(node) };
    const isAssertion = node.type === "CallExpression" && this.#text(node).startsWith("assert(");
    if (isAssertion || node.type === "TSLiteralType") return this.#text(node);
    if (scope.owner === undefined) return this.#printChildren(node, scope);
    const text = this.#printChange(node, scope) ?? this.#printChildren(node, scope);
    if (node.type === "Literal" || !isSimpleCondition(node, scope)) return text;
    const id = this.#add(node, scope, "is true");
    this.#add(node, scope, "is false");
    return `probes.condition(${id}, ${text})`;
  }

  /** Returns undefined for a node that has no mutant, other than those of a condition. */
  #printChange(node: SyntaxNode, scope: Scope): string | undefined {
    const inner = { ...scope, isCondition: false };
    const operand = (field: string): string => this.print(node[field] as SyntaxNode, inner);
    if (node.type === "Literal" && typeof node["value"] === "boolean") {
      return `(probes.applies(${this.#add(node, scope, "is inverted")}) !== ${node["value"]})`;
    }
    if (node.type === "ExpressionStatement" && this.#isRemovable(node, scope)) {
      const id = this.#add(node, scope, "is removed");
      return `probes.applies(${id}) || (${operand("expression")});`;
    }
    const added = node.type === "AssignmentExpression" ? this.#addedBy(node) : undefined;
    if (added !== undefined) {
      const id = this.#add(node, scope, "forgets the earlier value");
      const mutant = `${this.#text(node["left"] as SyntaxNode)} = ${this.#text(added)}`;
      return `(probes.applies(${id}) ? (${mutant}) : (${this.#printChildren(node, scope)}))`;
    }
    if (node.type === "BinaryExpression") {
      const operator = node["operator"] as string;
      if (operator in BOUNDARIES) {
        const id = this.#add(node, scope, `uses ${BOUNDARIES[operator]}`);
        return `probes.compare(${id}, ${operand("left")}, "${operator}", ${operand("right")})`;
      }
      const isStep = /^[+-]$/.test(operator) && (node["right"] as SyntaxNode)["value"] === 1;
      if (!isStep) return undefined;
      const id = this.#add(node, scope, `lacks ${operator} 1`);
      return `((${operand("left")}) ${operator} (probes.applies(${id}) ? 0 : 1))`;
    }
    if (node.type !== "MemberExpression" || node["computed"] === true) return undefined;
    const method = this.#text(node["property"] as SyntaxNode);
    const object = this.#text(node["object"] as SyntaxNode);
    if (!Object.hasOwn(OPPOSITES, method) || (method[0] === "m" && object !== "Math")) {
      return undefined;
    }
    const id = this.#add(node, scope, `uses ${OPPOSITES[method]}`);
    const name = `probes.applies(${id}) ? "${OPPOSITES[method]}" : "${method}"`;
    const isInParentheses = (node["object"] as SyntaxNode).start > node.start;
    const receiver = isInParentheses ? `(${operand("object")})` : operand("object");
    return `${receiver}${node["optional"] === true ? "?." : ""}[${name}]`;
  }

  /** Returns `b` if the assignment accumulates it, as `a |= b` and `a = Math.max(a, b)` do. */
  #addedBy(assignment: SyntaxNode): SyntaxNode | undefined {
    const value = assignment["right"] as SyntaxNode;
    if (/^\|\|?=$/.test(assignment["operator"] as string)) return value;
    if (assignment["operator"] !== "=" || value.type !== "CallExpression") return undefined;
    const callee = value["callee"] as SyntaxNode;
    if (!ACCUMULATOR.test(this.#text(callee))) return undefined;
    const isMethod = this.#text(callee).endsWith(".join");
    const operands = [isMethod ? callee["object"] : [], value["arguments"]].flat() as SyntaxNode[];
    const target = this.#text(assignment["left"] as SyntaxNode);
    const others = operands.filter((each) => this.#text(each) !== target);
    return operands.length === 2 && others.length === 1 ? others[0] : undefined;
  }

  #printChildren(node: SyntaxNode, scope: Scope): string {
    let [text, at] = ["", node.start];
    for (const [field, child] of childrenOf(node)) {
      // The key and the value of a shorthand property are the same text.
      if (child.start < at) continue;
      const gap = this.#source.slice(at, child.start);
      const rules = [...scope.rules, ...[...gap.matchAll(RULE_COMMENT)].map((match) => match[1]!)];
      text += gap + this.print(child, { ...scope, rules, isCondition: isTested(node, field) });
      at = child.end;
    }
    return text + this.#source.slice(at, node.end);
  }

  #ownerOf(node: SyntaxNode): Scope["owner"] {
    const isField =
      node.type === "PropertyDefinition" &&
      (node["value"] as SyntaxNode | null)?.type === "ArrowFunctionExpression";
    if (!isField && !/^(FunctionDeclaration|MethodDefinition)$/.test(node.type)) return undefined;
    const name = this.#text((node["key"] ?? node["id"]) as SyntaxNode);
    return { name, version: hashOf(this.#text(node)) };
  }

  /** A constructor that fails to set a field is no mistake that a test could miss. */
  #isRemovable(statement: SyntaxNode, { owner }: Scope): boolean {
    const text = this.#text(statement);
    if (/^(assert|super|this\.#assert\w+)\(/.test(text)) return false;
    return owner!.name !== "constructor" || !/^this\.#?\w+ = /.test(text);
  }

  #add(node: SyntaxNode, { owner, rules }: Scope, change: string): number {
    const code = this.#text(node).replaceAll(/\s+/g, " ").replace(/;$/, "");
    const quote = code.length > QUOTE_LENGTH_MAX ? `${code.slice(0, QUOTE_LENGTH_MAX)}…` : code;
    const first = `${owner!.name}: \`${quote}\` ${change}`;
    const count = (this.#nameCounts.get(first) ?? 0) + 1;
    this.#nameCounts.set(first, count);
    const id = this.#mutants.length;
    const line = this.#source.slice(0, node.start).split("\n").length;
    const name = count === 1 ? first : `${first} (${count})`;
    this.#mutants.push({ id, path: this.#path, line, name, version: owner!.version, rules });
    return id;
  }

  #text({ start, end }: SyntaxNode): string {
    return this.#source.slice(start, end);
  }
}

function childrenOf(node: SyntaxNode): (readonly [field: string, child: SyntaxNode])[] {
  const isNode = (value: unknown): value is SyntaxNode =>
    typeof value === "object" && value !== null && "type" in value;
  return Object.entries(node)
    .flatMap(([field, value]) => {
      const children = [value].flat().filter(isNode);
      return children.map((child) => [field, child] as const);
    })
    .toSorted(([, one], [, other]) => one.start - other.start || other.end - one.end);
}

function isJunction({ type, operator }: SyntaxNode): boolean {
  return type === "LogicalExpression" && operator !== "??";
}

function isNegation({ type, operator }: SyntaxNode): boolean {
  return type === "UnaryExpression" && operator === "!";
}

function isTested(parent: SyntaxNode, field: string): boolean {
  if (parent.type === "SwitchCase") return false;
  return field === "test" || isJunction(parent) || isNegation(parent);
}

/** Whether the node is a condition that is not made of other conditions. */
function isSimpleCondition(node: SyntaxNode, { isCondition }: Scope): boolean {
  if (node.type === "BinaryExpression" && COMPARISON.test(node["operator"] as string)) return true;
  return isCondition && !isJunction(node) && !isNegation(node);
}
