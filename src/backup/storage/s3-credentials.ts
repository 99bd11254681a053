/**
 * Finds the credentials for S3. Keys in the environment are used as they are. Instance roles, web
 * identities and profiles come from AWS's own provider, which caches and renews their credentials.
 */
import { importOptional } from "../../server/optional-package.ts";
import { BackupError } from "./backup-error.ts";

export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

/** Returns the current credentials. Call it before each request. */
export type S3CredentialProvider = () => Promise<S3Credentials>;

interface ProviderPackage {
  defaultProvider(options: object): S3CredentialProvider;
}

const PACKAGE = "@aws-sdk/credential-provider-node";
const SET_KEYS = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
/** By default, the provider asks the instance metadata service once, and waits forever for STS. */
const PROVIDER_OPTIONS = {
  maxRetries: 2,
  clientConfig: { requestHandler: { connectionTimeout: 5_000, socketTimeout: 5_000 } },
};

/** Rejects with a BackupError if there are no credentials. AWS's provider reads `process.env`. */
export async function findCredentialProvider(
  location: string,
  env: NodeJS.ProcessEnv,
): Promise<S3CredentialProvider> {
  const missing = `${location}: the credentials are missing`;
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = env;
  if (accessKeyId && secretAccessKey) {
    const credentials = { accessKeyId, secretAccessKey, sessionToken: env["AWS_SESSION_TOKEN"] };
    return () => Promise.resolve(credentials);
  }
  // One variable without the other is a mistake, which must not select another identity.
  if (accessKeyId || secretAccessKey) throw new BackupError("usage", missing, SET_KEYS);

  const aws = await importOptional<ProviderPackage>(PACKAGE).catch(() => {
    const remedy = `${SET_KEYS}, or run npm install ${PACKAGE} to use a role`;
    throw new BackupError("usage", missing, remedy);
  });
  const provider = aws.defaultProvider(PROVIDER_OPTIONS);
  try {
    await provider();
  } catch (error) {
    const remedy = `${SET_KEYS}, or check the instance role or the web identity`;
    throw new BackupError("usage", `${missing}: ${(error as Error).message}`, remedy);
  }
  return provider;
}
