/** Authenticates the CLI to a remote cluster, with a secret or with the certificate of this machine's node. */

import { ConcordError } from '../../protocol/errors.js';
import type { Env, Network } from '../../protocol/platform/env.js';
import { invokingUserName } from '../../protocol/platform/os-user.js';
import { realEnv } from '../../protocol/platform/real-env.js';
import type { Secret } from '../../protocol/secrets/secret.js';
import { findSecretFileVariable, readSecretFile } from '../../protocol/secrets/secret-file.js';
import { SecretStore } from '../../protocol/secrets/secret-store.js';
import { type CertificatePaths, readCredentials } from '../../protocol/tls/certificate-files.js';
import type { Credentials } from '../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../protocol/tls/network.js';
import { SecretNetwork } from '../../protocol/tls/secret-network.js';

export type LoginSource =
  /** The environment variable CONCORD_SECRET or CONCORD_SECRET_FILE, if one is set. */
  | { readonly by: 'variable' }
  | { readonly by: 'secret'; readonly file: string }
  | ({ readonly by: 'node' } & CertificatePaths);

/** The fields that all new secrets of a cluster share with the client's own secret. */
export type SecretTemplate = Pick<Secret, 'tls_name' | 'authorityId'>;

let warningListener = (_message: string) => {};

/** Registers a listener for failures to reread the secret at a reconnect. By default they are not reported. */
export function onLoginWarning(listener: (message: string) => void): void {
  warningListener = listener;
}

/** Creates an `Env` that logs in. Without credentials, `secretTemplate` is null. @throws ConcordError BAD_CONFIG */
export function createLoginEnv(login: LoginSource): {
  readonly env: Env;
  readonly secretTemplate: SecretTemplate | null;
} {
  const env = realEnv();
  const withNetwork = (network: Network, secretTemplate: SecretTemplate) => ({
    env: { ...env, network, osUser: invokingUserName() },
    secretTemplate,
  });
  if (login.by === 'node') {
    const credentials = readNodeCredentials(login);
    return withNetwork(createNodeNetwork(login, credentials), {
      tls_name: credentials.name,
      authorityId: credentials.rootId,
    });
  }
  const envSecret = process.env['CONCORD_SECRET'] ?? '';
  const file = secretFileOf(login);
  if (file === null && envSecret === '') return { env, secretTemplate: null };
  const store = openSecretStore(file, envSecret);
  return withNetwork(new SecretNetwork(store), store.current[0]);
}

/** @throws ConcordError BAD_CONFIG */
export function secretFileOf(login: LoginSource): string | null {
  if (login.by === 'node') return null;
  return login.by === 'secret' ? login.file : findSecretFileVariable();
}

/** Rereads a secret file for each connection, so a new secret needs no restart. @throws ConcordError BAD_CONFIG */
function openSecretStore(file: string | null, envSecret: string): SecretStore {
  try {
    if (file === null) return SecretStore.from(envSecret, { origin: 'CONCORD_SECRET' });
    return SecretStore.from(() => readSecretFile(file), {
      origin: `the secret file ${file}`,
      warn: (text) => warningListener(text),
    });
  } catch (error) {
    throw new ConcordError('BAD_CONFIG', (error as Error).message);
  }
}

/** Reloads the node's certificate for each connection, because it can be renewed, even by this process. */
function createNodeNetwork(paths: CertificatePaths, credentials: Credentials): Network {
  const network = new TlsNetwork(credentials);
  return {
    connect(...args) {
      try {
        network.setCredentials(readNodeCredentials(paths));
      } catch {
        // Keep the old certificate while its files are being replaced: a reconnect runs in a timer and must not throw.
      }
      return network.connect(...args);
    },
    listen: (...args) => network.listen(...args),
  };
}

function readNodeCredentials(paths: CertificatePaths): Credentials {
  try {
    return readCredentials(paths);
  } catch (error) {
    throw new ConcordError(
      'BAD_CONFIG',
      `cannot load the certificate of this node: ${(error as Error).message}. Until the files are fixed, log in with --secret-file and an operator's secret`,
    );
  }
}
