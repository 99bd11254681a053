/**
 * Loads the LMDB and LevelDB packages on demand. They contain native code, so they are optional
 * peer dependencies that the operator installs only for the chosen engine.
 */
export class MissingPackageError extends Error {
  override readonly name = "MissingPackageError";
  readonly packageName: string;

  constructor(packageName: string, cause: unknown) {
    super(
      `could not load the "${packageName}" package: run npm install ` +
        `${packageName}@<version> with the version listed under peerDependencies in ` +
        "package.json",
      { cause },
    );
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
