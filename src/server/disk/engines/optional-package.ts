/**
 * The packages of the library engines are the operator's choice and come with native code, so they
 * are not installed along with this one, and looked for only when their engine is chosen.
 */
export class MissingPackageError extends Error {
  override readonly name = "MissingPackageError";
  readonly packageName: string;

  constructor(packageName: string, cause: unknown) {
    super(
      `the "${packageName}" package could not be loaded: install the version that package.json names ` +
        `under peerDependencies, npm install ${packageName}@<version>`,
      { cause },
    );
    this.packageName = packageName;
  }
}

export async function importOptional<M>(packageName: string, load: () => Promise<M>): Promise<M> {
  try {
    return await load();
  } catch (cause) {
    throw new MissingPackageError(packageName, cause);
  }
}
