/**
 * Makes `instanceof` accept the instances of a class from every copy of this package. A process has
 * several copies if its dependencies need different versions, or if a bundler gives each route one.
 */
export function brand(type: { readonly prototype: object }, name: string): void {
  const symbol = Symbol.for(`gramme.${name}`);
  Object.defineProperty(type.prototype, symbol, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // A subclass inherits this method, and must accept only its own instances.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && symbol in value;
    },
  });
}
