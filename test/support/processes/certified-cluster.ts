/**
 * A cluster of real nodes with a TLS certificate, an operator client, and users like those that the `user` command
 * creates.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Cluster } from '../../../protocol/client/index.js';
import { toEnvVarName } from '../../../protocol/config/settings.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { parsePermissions } from '../../../protocol/schema/primitives/permissions.js';
import { packPermissions } from '../../../protocol/schema/services/users.js';
import { generateSecret, hashSecret } from '../../../protocol/secrets/secret.js';
import { parseCredentials } from '../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { createSelfSigned } from '../../../protocol/tls/self-signed.js';
import { type RealClusterOptions, TestCluster } from './cluster.js';

const PEM_FILE_NAMES = ['cert', 'key', 'ca'] as const;

export class CertifiedCluster implements AsyncDisposable {
  readonly cluster: TestCluster;
  /** A client that authenticates with the nodes' own certificate. */
  readonly operator: Cluster;
  readonly #credentials = parseCredentials(PEM_FILES);
  readonly #directory: string;

  private constructor(cluster: TestCluster, operator: Cluster, directory: string) {
    this.cluster = cluster;
    this.operator = operator;
    this.#directory = directory;
  }

  /** Starts the cluster and resolves when it serves requests. */
  static async make(options: RealClusterOptions = {}): Promise<CertifiedCluster> {
    const directory = mkdtempSync(join(tmpdir(), 'concord-certified-'));
    const flags = writeCertificateFlags(directory);
    const cluster = await TestCluster.make({ ...options, flags: [...(options.flags ?? []), ...flags] });
    await cluster.start();
    return new CertifiedCluster(cluster, await cluster.client({ env: createNodeCertificateEnv() }), directory);
  }

  /** The CA certificate that signs the nodes' certificate, in PEM format. */
  get ca(): string {
    return this.#credentials.ca;
  }

  /** The variables with which the CLI logs in with the nodes' certificate, as `sudo concord` does. */
  get nodeVariables(): Record<string, string> {
    const paths = PEM_FILE_NAMES.map((name) => [toEnvVarName(name), join(this.#directory, name)]);
    return { ...Object.fromEntries(paths), [toEnvVarName('listen')]: this.cluster.addresses[0] };
  }

  /** Creates a user or changes their permissions, and returns a new secret for them. */
  async createUser(name: string, permissions: string): Promise<string> {
    const rights = parsePermissions(permissions.split(' '));
    if (typeof rights === 'string') throw new Error(rights);
    const { text } = generateSecret(name, { tls_name: this.#credentials.name, authorityId: this.#credentials.rootId });
    await this.operator.command('user.set', [name, packPermissions(rights), 0, hashSecret(text), 0]);
    return text;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]();
    rmSync(this.#directory, { recursive: true });
  }
}

const PEM_FILES = createSelfSigned('concord');

/** Creates the environment of a client that presents the nodes' certificate. */
export function createNodeCertificateEnv() {
  return { ...realEnv(), network: new TlsNetwork(parseCredentials(PEM_FILES)) };
}

/** Writes the certificate, key and CA files to a directory, and returns the node flags that refer to them. */
export function writeCertificateFlags(directory: string): string[] {
  for (const name of PEM_FILE_NAMES) writeFileSync(join(directory, name), PEM_FILES[name]);
  return PEM_FILE_NAMES.flatMap((name) => [`--${name}`, join(directory, name)]);
}
