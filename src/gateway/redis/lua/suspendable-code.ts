/**
 * Rewrites the functions of a WebAssembly module so that they can be suspended and resumed, in
 * every loop and in every call of an import. The technique is known as Asyncify.
 *
 * - **Metering.** Every loop counts its iterations, and calls the first import now and then.
 * - **Unwinding.** An import that wants to suspend sets the flag at `SUSPENDED_AT`, and returns.
 *   Each caller sees the flag, appends its local variables and the number of the call to the saved
 *   frames, and returns too.
 * - **Rewinding.** The host calls the same export again while the flag is set. Each function
 *   restores its frame, and jumps to its call. The import is called again, and clears the flag.
 *
 * WebAssembly can jump only to the end of an enclosing block, and only with an empty operand stack.
 * The code that precedes a call is therefore wrapped in a new block, and the operands cross the end
 * of that block in new local variables. A jump into a nested block takes one such jump per level.
 *
 * It handles only the instructions that the Lua interpreter uses.
 */
import { ByteReader, type ByteWriter } from "../../../core/base/bytes.ts";

/** The addresses of the flag, and of the pointer to the end of the saved frames. C uses neither. */
export const SUSPENDED_AT = 8;
export const FRAMES_END_AT = 12;

export const hex = (text: string): Buffer => Buffer.from(text.replaceAll(" ", ""), "hex");

/** Two mutable 32-bit globals that the module must append: `fuel` (4), `length` (5). */
export const METER_GLOBALS: Uint8Array = hex("7f01 4100 0b 7f01 4100 0b");
/** `--fuel < 0` */
const USE_FUEL = hex("2304 4101 6b 2404 2304 4100 48");
/** `fuel = 65536` */
const REFUEL = hex("41808004 2404");
/** `fuel -= length >>> 6`, where `length` is the last operand of a copy or a fill. */
const USE_BULK_FUEL = hex("2405 2304 2305 4106 76 6b 2404 2305");
const GET_SUSPENDED = Uint8Array.of(0x41, 0, 0x28, 2, SUSPENDED_AT);
const GET_FRAMES_END = Uint8Array.of(0x41, 0, 0x28, 2, FRAMES_END_AT);
const SET_FRAMES_END = Uint8Array.of(0x36, 2, FRAMES_END_AT);

const [I32, I64, F32, F64, VOID] = [0x7f, 0x7e, 0x7d, 0x7c, 0x40];
const [BLOCK, LOOP, IF, ELSE, END] = [0x02, 0x03, 0x04, 0x05, 0x0b];
const [BR, BR_IF, BR_TABLE, RETURN, CALL, CALL_INDIRECT] = [0x0c, 0x0d, 0x0e, 0x0f, 0x10, 0x11];
const [DROP, LOCAL_GET, LOCAL_SET, I32_ADD, I32_SUB] = [0x1a, 0x20, 0x21, 0x6a, 0x6b];
/** The same instruction for `I64`, `F32` and `F64` follows each of these. */
const [I32_LOAD, I32_STORE, I32_CONST] = [0x28, 0x36, 0x41];
const [F32_CONST, F64_CONST, PREFIXED] = [0x43, 0x44, 0xfc];
const SAVED_VALUE_BYTES = 8;

type Effect = readonly [immediates: number, operands: number, result?: number];

/** Each entry describes the opcodes up to the given one. */
const EFFECT_RANGES: readonly (readonly [last: number, ...Effect])[] = [
  [0x0f, 0, 0],
  [0x1a, 0, 1],
  [0x1b, 0, 2],
  [0x21, 1, 1],
  [0x22, 1, 0],
  [0x23, 1, 0, I32],
  [0x24, 1, 1],
  ...[I32, I64, F32, F64].map((type, at) => [I32_LOAD + at, 2, 1, type] as const),
  [0x2f, 2, 1, I32],
  [0x35, 2, 1, I64],
  [0x3e, 2, 2],
  [0x3f, 1, 0, I32],
  [0x40, 1, 1, I32],
  ...[I32, I64, F32, F64].map((type, at) => [I32_CONST + at, at < 2 ? 1 : 0, 0, type] as const),
  [0x45, 0, 1, I32],
  [0x4f, 0, 2, I32],
  [0x50, 0, 1, I32],
  [0x66, 0, 2, I32],
  [0x69, 0, 1, I32],
  [0x78, 0, 2, I32],
  [0x7b, 0, 1, I64],
  [0x8a, 0, 2, I64],
  [0x91, 0, 1, F32],
  [0x98, 0, 2, F32],
  [0x9f, 0, 1, F64],
  [0xa6, 0, 2, F64],
  [0xab, 0, 1, I32],
  [0xb1, 0, 1, I64],
  [0xb6, 0, 1, F32],
  [0xbb, 0, 1, F64],
  ...[I32, I64, F32, F64].map((type, at) => [0xbc + at, 0, 1, type] as const),
  [0xc1, 0, 1, I32],
  [0xc4, 0, 1, I64],
];
const EFFECTS = Array.from({ length: 0xc5 }, (_, opcode): Effect => {
  const [, ...effect] = EFFECT_RANGES.find(([last]) => opcode <= last)!;
  return effect;
});

export interface Signature {
  readonly parameters: readonly number[];
  readonly results: readonly number[];
}

/** The signatures of a module, by the index of the type and by that of the function. */
export interface Signatures {
  readonly types: readonly Signature[];
  readonly functions: readonly Signature[];
}

interface Branch {
  readonly kind: "branch";
  readonly opcode: number;
  readonly labels: readonly number[];
}

interface Call {
  readonly kind: "call";
  readonly code: Uint8Array;
  /** The index of the function, or -1 for an indirect call. */
  readonly callee: number;
  /** The types of the operands of the enclosing block before the instruction. */
  readonly stack: readonly number[];
}

interface Block {
  readonly kind: "block";
  readonly opcode: number;
  readonly type: number;
  /** Only an `if` with an `else` has two. */
  readonly arms: readonly (readonly Item[])[];
  readonly stack: readonly number[];
  /** The number of calls in it that can suspend, once they are counted. */
  suspensions?: number;
}

/** Bytes stand for instructions that need no change. */
type Item = Uint8Array | Branch | Call | Block;

const METER: readonly Item[] = [
  USE_FUEL,
  {
    kind: "block",
    opcode: IF,
    type: VOID,
    arms: [[REFUEL, { kind: "call", code: Uint8Array.of(CALL, 0), callee: 0, stack: [] }]],
    stack: [I32],
  },
];

interface ParsedFunction {
  readonly signature: Signature;
  /** The types of the parameters and of the other local variables. */
  readonly locals: readonly number[];
  readonly body: Block;
}

export class SuspendableCode {
  readonly #signatures: Signatures;
  readonly #bodies: readonly Uint8Array[];
  readonly #parsed: ParsedFunction[] = [];

  constructor(signatures: Signatures, bodies: readonly Uint8Array[]) {
    this.#signatures = signatures;
    this.#bodies = bodies;
  }

  /** Writes the new version of the body with this index. */
  write(output: ByteWriter, index: number): void {
    new FunctionWriter(output, this.#parse(index), (item) => this.#count(item)).write();
  }

  get #importCount(): number {
    return this.#signatures.functions.length - this.#bodies.length;
  }

  #parse(index: number): ParsedFunction {
    const signature = this.#signatures.functions[this.#importCount + index]!;
    return (this.#parsed[index] ??= parse(this.#bodies[index]!, signature, this.#signatures));
  }

  /** Returns the number of calls in the item that can suspend. */
  #count(item: Item): number {
    if (item instanceof Uint8Array || item.kind === "branch") return 0;
    if (item.kind === "call") {
      const index = item.callee - this.#importCount;
      return index < 0 ? 1 : Math.min(1, this.#count(this.#parse(index).body));
    }
    if (item.suspensions === undefined) {
      // A recursive call sees this value. It counts, and thereby makes the value true.
      item.suspensions = 1;
      let count = 0;
      for (const arm of item.arms) for (const each of arm) count += this.#count(each);
      item.suspensions = count;
    }
    return item.suspensions;
  }
}

function parse(code: Uint8Array, signature: Signature, module: Signatures): ParsedFunction {
  const input = new ByteReader(code);
  const position = (): number => code.length - input.remaining;
  const locals = [...signature.parameters];
  for (let groups = input.varint(); groups > 0; groups--) {
    locals.push(...Array<number>(input.varint()).fill(input.u8()));
  }
  const parseArms = (): Item[][] => {
    const items: Item[] = [];
    const stack: number[] = [];
    const apply = (operands: number, result?: number): void => {
      for (let left = operands; left > 0; left--) stack.pop();
      if (result !== undefined && result !== VOID) stack.push(result);
    };
    for (let plainFrom = position(); ;) {
      const start = position();
      const opcode = input.u8();
      const isControl = opcode >= BLOCK && opcode <= CALL_INDIRECT && opcode !== RETURN;
      if (!isControl && opcode !== PREFIXED) {
        if (opcode === LOCAL_GET) stack.push(locals[input.varint()]!);
        else {
          const [immediates, operands, result] = EFFECTS[opcode]!;
          for (let left = immediates; left > 0;) if (input.u8() < 0x80) left--;
          if (opcode === F32_CONST || opcode === F64_CONST) input.raw(opcode === F32_CONST ? 4 : 8);
          apply(operands, result);
        }
        continue;
      }
      if (start > plainFrom) items.push(code.subarray(plainFrom, start));
      if (opcode === END) return [items];
      if (opcode === ELSE) return [items, ...parseArms()];
      if (opcode === PREFIXED) {
        // The opcodes below 8 truncate a float. The others copy or fill memory.
        const second = input.u8();
        if (second < 8) apply(1, second < 4 ? I32 : I64);
        else {
          input.raw(second === 10 ? 2 : 1);
          items.push(USE_BULK_FUEL);
          apply(3);
        }
        items.push(code.subarray(start, position()));
      } else if (opcode <= IF) {
        const [type, arms] = [input.u8(), parseArms()];
        if (opcode === LOOP) arms[0]!.unshift(...METER);
        items.push({ kind: "block", opcode, type, arms, stack: [...stack] });
        apply(opcode === IF ? 1 : 0, type);
      } else if (opcode <= BR_TABLE) {
        const labels: number[] = [];
        for (let left = opcode === BR_TABLE ? input.varint() : 0; left >= 0; left--) {
          labels.push(input.varint());
        }
        items.push({ kind: "branch", opcode, labels });
        apply(opcode === BR ? 0 : 1);
      } else {
        const [index, isDirect] = [input.varint(), opcode === CALL];
        if (!isDirect) input.u8();
        const { parameters, results } = (isDirect ? module.functions : module.types)[index]!;
        const [own, callee] = [code.subarray(start, position()), isDirect ? index : -1];
        items.push({ kind: "call", code: own, callee, stack: [...stack] });
        apply(parameters.length + (isDirect ? 0 : 1), results[0]);
      }
      plainFrom = position();
    }
  };
  const type = signature.results[0] ?? VOID;
  const body: Block = { kind: "block", opcode: BLOCK, type, arms: parseArms(), stack: [] };
  return { signature, locals, body };
}

class FunctionWriter {
  readonly #output: ByteWriter;
  readonly #function: ParsedFunction;
  readonly #count: (item: Item) => number;
  readonly #locals: number[];
  /** The variable with the number of the call to which the function rewinds. It is 0 otherwise. */
  readonly #target: number;
  /** The variables that hold operands, by their height on the stack and their type. */
  readonly #operands: Map<number, number> = new Map();
  /** The number of blocks that are open in the new code. The first one leads to the unwinding. */
  #depth = 1;
  /** The depth in the new code of each open block of the original code. */
  readonly #labels: number[] = [];
  #nextCall = 1;

  constructor(output: ByteWriter, parsed: ParsedFunction, count: (item: Item) => number) {
    this.#output = output;
    this.#function = parsed;
    this.#count = count;
    this.#locals = [...parsed.locals];
    this.#target = this.#locals.push(I32) - 1;
  }

  write(): void {
    const { signature, body } = this.#function;
    this.#declareOperands(body, 0);
    const declared = this.#locals.slice(signature.parameters.length);
    this.#output.varint(declared.length);
    for (const type of declared) this.#emit(1, type);
    if (this.#count(body) === 0) {
      this.#writeBlock(body, 0, []);
      return this.#emit(END);
    }
    this.#output.raw(GET_SUSPENDED);
    this.#emit(IF, VOID);
    this.#moveFramesEnd(I32_SUB);
    for (const [local, type] of this.#locals.entries()) {
      this.#output.raw(GET_FRAMES_END);
      this.#emit(I32_LOAD + I32 - type, 0, local * SAVED_VALUE_BYTES, LOCAL_SET, local);
    }
    this.#emit(END, BLOCK, I32);
    this.#writeBlock(body, 0, []);
    this.#emit(RETURN, END, LOCAL_SET, this.#target);
    for (const [local, type] of this.#locals.entries()) {
      this.#output.raw(GET_FRAMES_END);
      this.#emit(LOCAL_GET, local, I32_STORE + I32 - type, 0, local * SAVED_VALUE_BYTES);
    }
    this.#moveFramesEnd(I32_ADD);
    // The caller ignores the result, so any value of the right type will do.
    if (body.type !== VOID) this.#emit(I32_CONST, 0, I32_LOAD + I32 - body.type, 0, 0);
    this.#emit(END);
  }

  #declareOperands(item: Item, height: number): void {
    if (!this.#canSuspend(item)) return;
    for (const [at, type] of item.stack.entries()) {
      const id = (height + at) * 256 + type;
      if (!this.#operands.has(id)) this.#operands.set(id, this.#locals.push(type) - 1);
    }
    for (const arm of item.kind === "block" ? item.arms : []) {
      for (const each of arm) this.#declareOperands(each, height + item.stack.length);
    }
  }

  #canSuspend(item: Item): item is Call | Block {
    return this.#count(item) > 0;
  }

  #writeBlock({ opcode, type, arms, stack }: Block, height: number, later: number[]): void {
    this.#emit(opcode, type);
    this.#labels.push(++this.#depth);
    for (const arm of arms) {
      if (arm !== arms[0]) this.#emit(ELSE);
      this.#writeItems(arm, height + stack.length, later);
    }
    this.#labels.pop();
    this.#depth--;
    this.#emit(END);
  }

  /**
   * A `switch` consists of many blocks that start at the same point. Only the innermost one tests
   * whether the function rewinds. `later` has the jump targets for the calls in the outer ones.
   */
  #writeItems(items: readonly Item[], height: number, later: number[]): void {
    const [first] = items;
    const isNested = first !== undefined && "arms" in first && first.opcode === BLOCK;
    const rest = isNested ? items.slice(1) : items;
    const stops = rest.filter((item) => this.#canSuspend(item));
    const targets: number[] = [];
    for (const [at, stop] of stops.entries()) {
      this.#emit(BLOCK, VOID);
      for (let left = this.#count(stop); left > 0; left--) {
        targets.push(this.#depth + stops.length - at);
      }
    }
    targets.push(...later);
    this.#depth += stops.length;
    if (isNested) this.#writeBlock(first, height, targets);
    else this.#writeRewind(targets);
    for (const item of rest) {
      if (item instanceof Uint8Array) this.#output.raw(item);
      else if (item.kind === "branch") {
        const depths = item.labels.map((label) => this.#labels.at(-1 - label)!);
        this.#writeBranch(item.opcode, depths);
      } else {
        const canSuspend = this.#count(item) > 0;
        if (canSuspend) this.#writeJumpTarget(item.stack, height);
        if (item.kind === "block") this.#writeBlock(item, height, []);
        else this.#output.raw(item.code);
        if (canSuspend && item.kind === "call") this.#writeUnwind();
      }
    }
  }

  /** `targets` has the depth of the block to leave for each of the following calls. */
  #writeRewind(targets: readonly number[]): void {
    if (targets.length === 0) return;
    this.#emit(LOCAL_GET, this.#target);
    if (targets[0] === targets.at(-1)) return this.#writeBranch(BR_IF, [targets[0]!]);
    this.#emit(IF, VOID, LOCAL_GET, this.#target);
    this.#writeConstant(this.#nextCall);
    this.#emit(I32_SUB);
    this.#depth++;
    this.#writeBranch(BR_TABLE, targets);
    this.#depth--;
    this.#emit(END);
  }

  #writeJumpTarget(stack: readonly number[], height: number): void {
    const locals = stack.map((type, at) => this.#operands.get((height + at) * 256 + type)!);
    for (const local of locals.toReversed()) this.#emit(LOCAL_SET, local);
    this.#depth--;
    this.#emit(END);
    for (const local of locals) this.#emit(LOCAL_GET, local);
  }

  #writeUnwind(): void {
    this.#writeConstant(this.#nextCall++);
    this.#output.raw(GET_SUSPENDED);
    this.#emit(BR_IF, this.#depth - 1, DROP, I32_CONST, 0, LOCAL_SET, this.#target);
  }

  #writeBranch(opcode: number, depths: readonly number[]): void {
    this.#emit(opcode);
    if (opcode === BR_TABLE) this.#emit(depths.length - 1);
    for (const depth of depths) this.#output.varint(this.#depth - depth);
  }

  #moveFramesEnd(opcode: number): void {
    this.#emit(I32_CONST, 0);
    this.#output.raw(GET_FRAMES_END);
    this.#writeConstant(this.#locals.length * SAVED_VALUE_BYTES);
    this.#emit(opcode);
    this.#output.raw(SET_FRAMES_END);
  }

  /** A constant is signed. Two bytes hold the values below 8,192. */
  #writeConstant(value: number): void {
    this.#output.u8(I32_CONST);
    this.#output.u8(0x80 | (value & 0x7f));
    this.#output.u8(value >> 7);
  }

  /** Writes unsigned integers, and opcodes and types, which are below 128. */
  #emit(...values: number[]): void {
    for (const value of values) this.#output.varint(value);
  }
}
