/** A real nginx or HAProxy in front of two gateways, with all its files in a temporary directory. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { projectRoot } from '../../mutations/project-files.js';
import { until } from '../until.js';
import { useSharedCluster } from './cluster.js';
import { GatewayProcess } from './gateway.js';

export const PROXY_NAMES = ['nginx', 'haproxy'] as const;
export type ProxyName = (typeof PROXY_NAMES)[number];

const PAGE = 'tui/docs/gateway/deployment.md';
/** The addresses on the page: the proxy's, and then the gateways'. */
const PAGE_ADDRESSES = ['127.0.0.1:8080', '127.0.0.1:8081', '127.0.0.1:8082'];
const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin` };

/** Only the addresses, and for HAProxy the mode and the timeouts of Debian's package. */
export const DEFAULT_CONFIGS: Readonly<Record<ProxyName, string>> = {
  nginx: `
upstream concord { server 127.0.0.1:8081; server 127.0.0.1:8082; }
server { listen 127.0.0.1:8080; location / { proxy_pass http://concord; } }
`,
  haproxy: `
listen concord
    mode http
    timeout connect 5s
    timeout client 50s
    timeout server 50s
    bind 127.0.0.1:8080
    server a 127.0.0.1:8081
    server b 127.0.0.1:8082
`,
};

export const isInstalled = (name: ProxyName) => spawnSync(name, ['-v'], { env, stdio: 'ignore' }).status === 0;

export function readDocumentedConfig(name: ProxyName): string {
  const page = readFileSync(join(projectRoot(), PAGE), 'utf8');
  const config = new RegExp(`^\`\`\`${name}\\n([^\`]+)`, 'm').exec(page)?.[1];
  if (config === undefined) throw new Error(`${PAGE} has no code block for ${name}`);
  return config;
}

/** Without a master process, nginx keeps its user, and one signal ends it. */
const toNginxFile = (http: string) => `
daemon off;
master_process off;
pid nginx.pid;
error_log stderr;
events {}
http {
access_log off;
${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${kind};`).join('\n')}
${http}
}`;

export class ProxyProcess implements AsyncDisposable {
  readonly url: string;
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;
  readonly #directory = mkdtempSync(join(tmpdir(), 'concord-proxy-'));
  #stderr = '';

  private constructor(name: ProxyName, config: string, url: string) {
    this.url = url;
    const file = join(this.#directory, 'proxy.conf');
    writeFileSync(file, name === 'nginx' ? toNginxFile(config) : config);
    const args = name === 'nginx' ? ['-p', this.#directory, '-e', 'stderr', '-c', file] : ['-db', '-f', file];
    this.#child = spawn(name, args, { env, stdio: ['ignore', 'ignore', 'pipe'] });
    this.#child.stderr?.on('data', (text) => {
      this.#stderr += text;
    });
    const kill = () => this.#child.kill('SIGKILL');
    process.on('exit', kill);
    this.#closed = once(this.#child, 'close').finally(() => process.off('exit', kill));
  }

  /** Replaces the page's addresses in `config` with a free one and those of `gateways`. */
  static async start(name: ProxyName, config: string, gateways: readonly { url: string }[]): Promise<ProxyProcess> {
    const urls = [`http://${await findFreeAddresses(1)}`, ...gateways.map(({ url }) => url)].map((url) => new URL(url));
    const local = config.replace(/[\d.]+:\d+/g, (address) => {
      const url = urls[PAGE_ADDRESSES.indexOf(address)];
      if (url === undefined) throw new Error(`the configuration of ${name} has the unknown address ${address}`);
      return url.host;
    });
    const { origin, hostname, port } = urls[0] as URL;
    const proxy = new ProxyProcess(name, local, origin);
    async function isListening(): Promise<boolean> {
      const socket = connect(Number(port), hostname);
      const connected = await once(socket, 'connect').catch(() => undefined);
      socket.destroy();
      return connected !== undefined;
    }
    await until(`${name} listens`, isListening, () => proxy.#stderr);
    return proxy;
  }

  async stop(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#closed;
    rmSync(this.#directory, { recursive: true, force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

/** Starts two gateways on one node for a whole suite, and returns the list that holds them. */
export function useGateways(): GatewayProcess[] {
  const shared = useSharedCluster({ nodes: 1 });
  const gateways: GatewayProcess[] = [];
  before(async () => {
    gateways.push(...[1, 2].map(() => new GatewayProcess(shared().cluster.addresses)));
    await Promise.all(gateways.map((gateway) => gateway.ready()));
  });
  after(() => Promise.all(gateways.map((gateway) => gateway.stop())));
  return gateways;
}
