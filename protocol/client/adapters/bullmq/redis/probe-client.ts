/** What `getBackend().client` resolves with. It reports the health of the cluster, and refuses other Redis commands. */
import { EventEmitter } from 'node:events';
import { ConcordError } from '../../../../errors.js';
import type { NodeState } from '../../../../schema/node-state.js';
import { tryAsync } from '../../../session/arguments.js';
import type { Cluster } from '../../../types.js';
import type { ConnectionStatus } from '../connection.js';
import { ignoring, toBullMQError, unsupported } from '../failures.js';
import type { NativeQueue } from '../native-queue.js';
import { COMMANDS, SYNCHRONOUS_METHODS } from './command-names.js';

/** A probe must also end if the nodes accept connections, but do not respond. */
const PROBE_TIMEOUT_MS = 5000;
const ALTERNATIVE =
  "use BullMQ's methods for queues and jobs, and a Redis client of your own or Concord's cache for other data";
/** The events that ioredis emits on its way to each status. */
const EVENTS: Readonly<Record<ConnectionStatus, readonly string[]>> = {
  connecting: ['connecting'],
  ready: ['connect', 'ready'],
  reconnecting: ['close', 'reconnecting'],
  end: ['close', 'end'],
};

type EndConnection = (method: 'disconnect' | 'quit') => Promise<void>;

export class ConcordProbeClient extends EventEmitter {
  readonly #queue: NativeQueue;
  readonly #redisConnection: unknown;
  readonly #end: EndConnection;

  constructor(queue: NativeQueue, redisConnection: unknown, end: EndConnection) {
    super();
    this.#queue = queue;
    this.#redisConnection = redisConnection;
    this.#end = end;
    let reported = this.status;
    queue.connection.onChecked = () => {
      const { status } = this;
      // A listener that throws must not interrupt the checks of other connections.
      if (status !== reported) for (const event of EVENTS[status]) process.nextTick(() => this.emit(event));
      reported = status;
    };
  }

  get status(): ConnectionStatus {
    return this.#queue.connection.status;
  }

  /** With these options, a queue that gets this client as its `connection` uses the same database. */
  get options(): unknown {
    return Object(this.#redisConnection).options ?? this.#redisConnection;
  }

  ping(...args: unknown[]): Promise<string> {
    const [message = 'PONG'] = args.filter((value) => typeof value !== 'function');
    return reply(args, () => this.#probe(async () => String(message)));
  }

  /** Describes one node in the format of Redis's INFO. */
  info(...args: unknown[]): Promise<string> {
    const describe = async (cluster: Cluster) => {
      const status = await cluster.admin('status', null, { timeout_ms: PROBE_TIMEOUT_MS }).catch(ignoring('FORBIDDEN'));
      return formatInfo((status?.value ?? {}) as Partial<NodeState>);
    };
    return reply(args, () => this.#probe(describe));
  }

  quit(...args: unknown[]): Promise<string> {
    return reply(args, () => this.#end('quit').then(() => 'OK'));
  }

  disconnect(): void {
    this.#end('disconnect').catch(() => {});
  }

  /** Calls `respond` once a quorum has responded. Unlike other calls, a probe does not wait for the end of an outage. */
  async #probe(respond: (cluster: Cluster) => Promise<string>): Promise<string> {
    const { connection, shared } = this.#queue;
    try {
      if (connection.isClosed) throw new ConcordError('CLOSED', 'the connection is closed', { definite: true });
      if (this.status === 'reconnecting') throw connection.problem;
      return await connection.run(async () => {
        const { cluster } = this.#queue;
        await cluster.ping({ timeout_ms: PROBE_TIMEOUT_MS });
        return await respond(cluster);
      });
    } catch (error) {
      throw toBullMQError(shared.library, error, false);
    }
  }
}

/** As in ioredis, the last argument of a command can be a callback. */
function reply<T>(args: readonly unknown[], run: () => Promise<T>): Promise<T> {
  const result = tryAsync(run);
  const callback = args.at(-1);
  if (typeof callback === 'function')
    result.then(
      (value) => callback(null, value),
      (error: unknown) => callback(error),
    );
  return result;
}

/** An unknown value is empty. */
function formatInfo({ version, node, started_ms, clients }: Partial<NodeState>): string {
  const fields = {
    server_name: 'concord',
    concord_version: version,
    concord_node: node,
    uptime_in_seconds: started_ms && Math.floor(started_ms / 1000),
    connected_clients: clients,
    // A node does not report its memory. Without these lines, Bull Board's page fails.
    used_memory: undefined,
    used_memory_peak: undefined,
  };
  return ['# Server', ...Object.entries(fields).map(([name, value = '']) => `${name}:${value}`), ''].join('\r\n');
}

for (const name of [...SYNCHRONOUS_METHODS, ...COMMANDS.flatMap((name) => [name, `${name}Buffer`])]) {
  const refuse = () => unsupported(`the Redis client's ${name}()`, ALTERNATIVE);
  const value = SYNCHRONOUS_METHODS.includes(name) ? refuse : (...args: unknown[]) => reply(args, refuse);
  Object.defineProperty(ConcordProbeClient.prototype, name, { value, writable: true, configurable: true });
}
