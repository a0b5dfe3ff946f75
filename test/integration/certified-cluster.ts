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
import { type ClusterOptions, TestCluster } from './cluster.js';

const NAMES = ['cert', 'key', 'ca'] as const;

export class CertifiedCluster implements AsyncDisposable {
  readonly cluster: TestCluster;
  /** It shows the certificate of a node. */
  readonly operator: Cluster;
  readonly #own = parseCredentials(FILES);
  readonly #folder: string;

  private constructor(cluster: TestCluster, operator: Cluster, folder: string) {
    this.cluster = cluster;
    this.operator = operator;
    this.#folder = folder;
  }

  /** Resolves when it serves. */
  static async make(options: ClusterOptions = {}): Promise<CertifiedCluster> {
    const folder = mkdtempSync(join(tmpdir(), 'concord-certified-'));
    const flags = certificateFlags(folder);
    const cluster = await TestCluster.make({ ...options, flags: [...(options.flags ?? []), ...flags] });
    await cluster.start();
    return new CertifiedCluster(cluster, await cluster.client({ env: nodeEnv() }), folder);
  }

  /** What vouches for its nodes, PEM. */
  get ca(): string {
    return this.#own.ca;
  }

  /** Makes a user, or changes what one may do, and returns a secret of his. */
  async user(name: string, may: string): Promise<string> {
    const rights = parsePermissions(may.split(' '));
    if (typeof rights === 'string') throw new Error(rights);
    const { text } = generateSecret(name, { tls_name: this.#own.name, authorityId: this.#own.rootId });
    await this.operator.command('user.set', [name, packPermissions(rights), 0, hashSecret(text), 0]);
    return text;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]();
    rmSync(this.#folder, { recursive: true });
  }
}

const FILES = createSelfSigned('concord');

/** The world of a client that shows the certificate of a node. */
export function nodeEnv() {
  return { ...realEnv(), network: new TlsNetwork(parseCredentials(FILES)) };
}

/** Writes the three files into a folder, and tells a node of them. */
export function certificateFlags(folder: string): string[] {
  for (const name of NAMES) writeFileSync(join(folder, name), FILES[name]);
  return NAMES.flatMap((name) => [`--${name}`, join(folder, name)]);
}
