/**
 * The package version. It is not read from package.json, because that file is absent when an
 * application bundles Gramme. A test checks that the two are equal.
 */
export const VERSION: string = "0.1.0";
