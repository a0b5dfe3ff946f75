/** A real `concord gateway` process, and an HTTP client for it that can set any header. */
import { type Agent, type IncomingMessage, request } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import type { TestCluster } from './cluster.js';
import { ChildProgram } from './program.js';

const CLI_PATH = fileURLToPath(new URL('../../../tui/main.js', import.meta.url));

export type RequestHeaders = Readonly<Record<string, string>>;

export class GatewayProcess extends ChildProgram {
  url = '';
  /** The connection pool of the requests. Default: a new connection for each request. */
  agent: Agent | false = false;

  /** The headers of every request. */
  headers: RequestHeaders = {};

  constructor(addresses: readonly string[], flags: readonly string[] = [], cliPath = CLI_PATH) {
    super(cliPath, 'gateway', '--connect', addresses.join(), '--listen', '127.0.0.1:0', '--timeout', '30s', ...flags);
  }

  /** Waits until the gateway listens. With `cluster`, requests log in as that cluster's application user. */
  async ready(cluster?: TestCluster): Promise<this> {
    const { secret } = (await cluster?.login()) ?? {};
    if (secret !== undefined) this.headers = { authorization: `Bearer ${secret}` };
    await this.waitForOutput('/docs)');
    this.url = /http\S+/.exec(this.stdout)?.[0] ?? '';
    return this;
  }

  /** `line` is a method and a path under `/v1`. A body other than a Buffer is sent as JSON. */
  open(line: string, body?: unknown, headers: RequestHeaders = {}, signal?: AbortSignal): Promise<IncomingMessage> {
    const [method, path] = line.split(' ');
    const content = Buffer.isBuffer(body) ? body : (JSON.stringify(body) ?? '');
    const length = 'transfer-encoding' in headers ? {} : { 'content-length': Buffer.byteLength(content) };
    const options = {
      method,
      signal,
      agent: this.agent,
      headers: { 'content-type': 'application/json', ...length, ...this.headers, ...headers },
    };
    return new Promise((resolve, reject) =>
      request(`${this.url}/v1${path}`, options, resolve).on('error', reject).end(content),
    );
  }

  async call(...args: Parameters<GatewayProcess['open']>) {
    const response = await this.open(...args);
    const { statusCode: status, headers } = response;
    const bytes = await buffer(response);
    const isJson = bytes.length > 0 && /json/.test(headers['content-type'] ?? '');
    return { status, headers, bytes, json: isJson ? JSON.parse(String(bytes)) : undefined };
  }

  /** Returns the JSON of the response, which is a problem if the request has failed. */
  async json(...args: Parameters<GatewayProcess['open']>) {
    return (await this.call(...args)).json;
  }

  stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<number | null> {
    this.process.kill(signal);
    return this.ended;
  }
}
