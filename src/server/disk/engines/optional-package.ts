/**
 * Loads the RocksDB and LMDB packages on demand. They contain native code, so they are optional
 * peer dependencies that the operator installs only for the chosen engine.
 */
export class MissingPackageError extends Error {
  override readonly name = "MissingPackageError";
  readonly packageName: string;

  constructor(packageName: string, cause: unknown, remedy?: string) {
    const install =
      `run npm install ${packageName}@<version> with the version listed under ` +
      "peerDependencies in package.json";
    super(`could not load the "${packageName}" package: ${remedy ?? install}`, { cause });
    this.packageName = packageName;
  }
}

/**
 * Returns the handler for `import(packageName).catch(…)`. Bundlers accept an import of a package
 * that is not installed only if its failure is handled in the same expression.
 */
export function rejectAsMissing(packageName: string): (cause: unknown) => never {
  return (cause) => {
    throw new MissingPackageError(packageName, cause);
  };
}
