/**
 * Loads optional peer dependencies on demand. They are large or contain native code, so the
 * operator installs only those that are needed.
 */
export class MissingPackageError extends Error {
  override readonly name = "MissingPackageError";
  readonly packageName: string;

  constructor(packageName: string, cause: unknown) {
    const install =
      `run npm install ${packageName}@<version> with the version listed under ` +
      "peerDependencies in package.json";
    super(`could not load the "${packageName}" package: ${install}`, { cause });
    this.packageName = packageName;
  }
}

/** Bundlers must leave this import alone: the package may be missing or have native code. */
export async function importOptional<Package>(packageName: string): Promise<Package> {
  try {
    return (await import(/* webpackIgnore: true */ /* @vite-ignore */ packageName)) as Package;
  } catch (cause) {
    throw new MissingPackageError(packageName, cause);
  }
}

/** Returns the specifier with which a worker thread imports the package. */
export function specifierForThread(packageName: string): string {
  try {
    return import.meta.resolve(packageName);
  } catch {
    // A bundle may lack that function. The thread then searches from the working directory.
    return packageName;
  }
}
