/**
 * A cluster of real nodes with a TLS certificate, an operator client, and users like those that the `user` command
 * creates.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Cluster } from '../../../protocol/client/index.js';
import { toEnvVarName } from '../../../protocol/config/settings.js';
import { type RealClusterOptions, TestCluster } from './cluster.js';
import {
  createNodeCertificateEnv,
  createUser,
  PEM_FILE_NAMES,
  TEST_CREDENTIALS,
  writeCertificateFlags,
} from './test-certificate.js';

export class CertifiedCluster implements AsyncDisposable {
  readonly cluster: TestCluster;
  /** A client that authenticates with the nodes' own certificate. */
  readonly operator: Cluster;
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
    return TEST_CREDENTIALS.ca;
  }

  /** The variables with which the CLI logs in with the nodes' certificate, as `sudo concord` does. */
  get nodeVariables(): Record<string, string> {
    const paths = PEM_FILE_NAMES.map((name) => [toEnvVarName(name), join(this.#directory, name)]);
    return { ...Object.fromEntries(paths), [toEnvVarName('listen')]: this.cluster.addresses[0] };
  }

  /** Creates a user or changes their permissions, and returns a new secret for them. */
  createUser(name: string, permissions: string): Promise<string> {
    return createUser(this.operator, name, permissions);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]();
    rmSync(this.#directory, { recursive: true });
  }
}
