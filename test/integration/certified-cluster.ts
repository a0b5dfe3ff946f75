/** Real nodes with a certificate, an operator, and users as the word `user` makes them. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Cluster } from '../../protocol/client/index.js';
import { parsePermissions } from '../../protocol/rights.js';
import { generateSecret, hashSecret } from '../../protocol/secret.js';
import { packPermissions } from '../../protocol/services/users.js';
import { realEnv } from '../../protocol/tcp.js';
import { parseCredentials } from '../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../protocol/tls/network.js';
import { createSelfSigned } from '../../protocol/tls/self-signed.js';
import { type RealClusterOptions, TestCluster } from './cluster.js';

const PEM_NAMES = ['cert', 'key', 'ca'] as const;

export class CertifiedCluster implements AsyncDisposable {
  readonly cluster: TestCluster;
  /** It shows the certificate of a node. */
  readonly operator: Cluster;
  readonly #credentials = parseCredentials(PEM_FILES);
  readonly #directory: string;

  private constructor(cluster: TestCluster, operator: Cluster, directory: string) {
    this.cluster = cluster;
    this.operator = operator;
    this.#directory = directory;
  }

  /** Resolves when it serves. */
  static async make(options: RealClusterOptions = {}): Promise<CertifiedCluster> {
    const directory = mkdtempSync(join(tmpdir(), 'concord-certified-'));
    const flags = writeCertificateFlags(directory);
    const cluster = await TestCluster.make({ ...options, flags: [...(options.flags ?? []), ...flags] });
    await cluster.start();
    return new CertifiedCluster(cluster, await cluster.client({ env: createNodeCertificateEnv() }), directory);
  }

  /** What vouches for its nodes, PEM. */
  get ca(): string {
    return this.#credentials.ca;
  }

  /** Makes a user, or changes what one may do, and returns a secret of his. */
  async user(name: string, permissions: string): Promise<string> {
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

/** The world of a client that shows the certificate of a node. */
export function createNodeCertificateEnv() {
  return { ...realEnv(), network: new TlsNetwork(parseCredentials(PEM_FILES)) };
}

/** Writes the three files into a folder, and tells a node of them. */
export function writeCertificateFlags(directory: string): string[] {
  for (const name of PEM_NAMES) writeFileSync(join(directory, name), PEM_FILES[name]);
  return PEM_NAMES.flatMap((name) => [`--${name}`, join(directory, name)]);
}
