/** A real Kubernetes control plane on loopback: etcd, the API server, the controller manager and the scheduler. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { generateKeys } from '../support/certificate-authority.js';
import { eventually, openLog } from './commands.js';

const API_URL = 'https://127.0.0.1:6443';
const ETCD_URL = 'http://127.0.0.1:2379';
const ETCD_PEER_URL = 'http://127.0.0.1:2380';
/** The node controllers are left out, because they would evict the pods of machines that send no heartbeats. */
const CONTROLLERS = [
  'statefulset',
  'disruption',
  'job',
  'endpointslice',
  'serviceaccount',
  'persistentvolume-binder',
  'pvc-protection',
  'garbagecollector',
];

export class ApiError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export class ControlPlane {
  readonly #directory = mkdtempSync(join(tmpdir(), 'control-plane-'));
  readonly #token = randomBytes(16).toString('hex');
  /** The API server writes this self-signed certificate when it starts. */
  readonly #certificatePath = join(this.#directory, 'apiserver.crt');
  readonly #agent = new Agent({ keepAlive: true });

  /** Starts the programs, and writes the file that `KUBECONFIG` names. `address` is a non-loopback address of ours. */
  async start(address: string): Promise<void> {
    const kubeconfig = this.#writeKubeconfig();
    const signingKey = generateKeys().privateKey.export({ type: 'sec1', format: 'pem' });
    writeFileSync(join(this.#directory, 'accounts.key'), signingKey);
    writeFileSync(join(this.#directory, 'tokens.csv'), `${this.#token},admin,admin,system:masters\n`);
    this.#startProgram('etcd', {
      'data-dir': 'etcd',
      'listen-client-urls': ETCD_URL,
      'advertise-client-urls': ETCD_URL,
      'listen-peer-urls': ETCD_PEER_URL,
    });
    this.#startProgram('kube-apiserver', {
      'etcd-servers': ETCD_URL,
      'bind-address': '127.0.0.1',
      'advertise-address': address,
      'endpoint-reconciler-type': 'none',
      'cert-dir': this.#directory,
      'token-auth-file': 'tokens.csv',
      'authorization-mode': 'RBAC',
      'service-account-issuer': API_URL,
      'service-account-key-file': 'accounts.key',
      'service-account-signing-key-file': 'accounts.key',
      'service-cluster-ip-range': '198.51.100.0/24',
      // This plugin taints new machines, and only a node controller would remove the taint.
      'disable-admission-plugins': 'TaintNodesByCondition',
      // Copies a machine's zone label to its pods. It is the default since Kubernetes 1.35.
      'feature-gates': 'PodTopologyLabelsAdmission=true',
    });
    await eventually('the API server is ready', () => this.call('GET', '/readyz').then(() => true));
    const common = { kubeconfig, 'leader-elect': 'false', 'secure-port': '0' };
    this.#startProgram('kube-scheduler', common);
    this.#startProgram('kube-controller-manager', {
      ...common,
      controllers: CONTROLLERS.join(),
      'flex-volume-plugin-dir': join(this.#directory, 'plugins'),
    });
  }

  /** Sends a request to the API server, and returns the parsed response. @throws ApiError if it is rejected */
  call<Response>(method: string, path: string, body?: object): Promise<Response> {
    const payload = body === undefined ? '' : JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${this.#token}`,
      'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
      'content-length': Buffer.byteLength(payload),
    };
    return new Promise((resolve, reject) => {
      const options = { method, headers, agent: this.#agent, ca: readFileSync(this.#certificatePath) };
      request(API_URL + path, options, (response) => {
        const { statusCode = 0 } = response;
        text(response).then((reply) => {
          if (statusCode >= 300) reject(new ApiError(statusCode, `${method} ${path}: ${reply}`));
          else resolve(response.headers['content-type'] === 'application/json' ? JSON.parse(reply) : reply);
        }, reject);
      })
        .on('error', reject)
        .end(payload);
    });
  }

  async list<Item>(path: string): Promise<Item[]> {
    return (await this.call<{ items: Item[] }>('GET', path)).items;
  }

  #writeKubeconfig(): string {
    const path = process.env['KUBECONFIG'] ?? '';
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      'current-context': 'test',
      clusters: [{ name: 'test', cluster: { server: API_URL, 'certificate-authority': this.#certificatePath } }],
      users: [{ name: 'test', user: { token: this.#token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
    };
    // `wx` never overwrites a user's file, even if this program was started without `main.ts`.
    writeFileSync(path, JSON.stringify(config), { mode: 0o600, flag: 'wx' });
    return path;
  }

  #startProgram(program: string, flags: Readonly<Record<string, string>>): void {
    const log = openLog(program);
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    spawn(program, args, { cwd: this.#directory, stdio: ['ignore', log, log] }).once('exit', (code, signal) => {
      throw new Error(`${program} ended with ${code ?? signal}`);
    });
  }
}
