/** Keeps one client per secret, so that the nodes check each request against the permissions of its own user. */
import type { Client } from '../../protocol/client/cluster.js';
import { type ConnectOptions, connect } from '../../protocol/client/index.js';
import { ConcordError, type ErrorCode } from '../../protocol/errors.js';
import { realEnv } from '../../protocol/platform/real-env.js';
import { hashSecret, parseSecretList } from '../../protocol/secrets/secret.js';
import { SecretNetwork } from '../../protocol/tls/secret-network.js';
import { isForeignSecret } from '../../protocol/wire/failure-cause.js';
import { JobWaits } from './job-waits.js';
import { Leases } from './leases.js';
import { GATEWAY_LIMITS } from './limits.js';
import { HttpError, isRefusal, overloaded, unauthorized } from './problems.js';
import { WriteRounds } from './write-rounds.js';

const { clients_max, logins_max } = GATEWAY_LIMITS;
const LOGIN_TIMEOUT_MS = 5000;
const PROBE_TIMEOUT_MS = 2000;
const PROBE_CACHE_MS = 1000;

type PoolOptions = ConnectOptions & { readonly nodes: readonly string[] };

export interface PooledClient {
  /** The hash of the client's secret, or '' in a cluster without users. */
  readonly hash: string;
  readonly cluster: Client;
  readonly leases: Leases;
  readonly writes: WriteRounds;
  readonly jobWaits: JobWaits;
  requestCount: number;
  /** Why the cluster has refused the client, which the pool has therefore closed. */
  refusal?: Error | undefined;
}

export class ClientPool {
  readonly hasUsers: boolean;
  readonly #options: PoolOptions;
  readonly #log: (message: string) => void;
  readonly #clientByHash = new Map<string, PooledClient>();
  readonly #loginByHash = new Map<string, Promise<PooledClient>>();
  /** The members that the client last removed from the pool knew. They outlast the last user's revocation. */
  #lastMembers: readonly string[] = [];
  #probe: Promise<unknown> | undefined;
  #isReady = true;

  constructor(options: PoolOptions, hasUsers: boolean, log: (message: string) => void) {
    this.#options = options;
    this.hasUsers = hasUsers;
    this.#log = log;
  }

  /** Returns the client for a request's `Authorization` header. */
  async authenticate(authorization = ''): Promise<PooledClient> {
    const secret = this.hasUsers ? parseBearer(authorization) : '';
    const hash = secret && hashSecret(secret).toString('base64');
    const known = this.#clientByHash.get(hash) ?? this.#loginByHash.get(hash);
    if (known !== undefined) return known;
    if (this.#loginByHash.size >= logins_max) throw overloaded(logins_max, 'concurrent logins');
    const login = this.#logIn(secret, hash).finally(() => this.#loginByHash.delete(hash));
    this.#loginByHash.set(hash, login);
    return await login;
  }

  /** Resolves if the cluster has a quorum. Probes need no secret, so they share one check per second. */
  probe(): Promise<unknown> {
    const forget = () => {
      this.#probe = undefined;
    };
    this.#probe ??= this.#checkReadiness().finally(() => setTimeout(forget, PROBE_CACHE_MS).unref());
    return this.#probe;
  }

  async shutDown(): Promise<void> {
    await Promise.allSettled([...this.#clientByHash.values()].map(({ cluster }) => cluster.close()));
  }

  async #checkReadiness(): Promise<void> {
    try {
      await this.#checkCluster();
    } catch (error) {
      const { code, message } = error as ConcordError;
      const hint = this.#adviseOnOutage(code);
      if (this.#isReady) this.#log(`the gateway is not ready: ${message}. ${hint}`);
      this.#isReady = false;
      // The original message describes the nodes, and the caller is not authenticated.
      throw new HttpError(503, code, 'the cluster is not available to this gateway', hint);
    }
    if (!this.#isReady) this.#log('the gateway is ready again');
    this.#isReady = true;
  }

  /** `concord doctor` finds nothing if the cluster is healthy at addresses that the gateway does not know. */
  #adviseOnOutage(code: ErrorCode): string {
    const isConnected = [...this.#clientByHash.values()].some(({ cluster }) => cluster.connectedAddresses.length > 0);
    if (isConnected || code !== 'UNREACHABLE') return 'Run `concord doctor`.';
    return 'No node responds. If the nodes were replaced, restart the gateway with their current addresses in --connect. Otherwise, run `concord doctor`.';
  }

  async #checkCluster(): Promise<unknown> {
    const options = { timeout_ms: PROBE_TIMEOUT_MS };
    const client = this.hasUsers
      ? [...this.#clientByHash.values()].find(({ cluster }) => cluster.connection.state === 'connected')
      : await this.authenticate();
    try {
      if (client !== undefined) return await client.cluster.ping(options);
    } catch (error) {
      if (!isRefusal(error, 'LOGIN_FAILED') && !isRefusal(error, 'CLOSED')) throw error;
    }
    // Without a valid secret, the gateway can only check that a node responds.
    return await detectUsers({ ...this.#currentOptions(), ...options });
  }

  /**
   * The cluster can have left the configured addresses, and only a client that has logged in learns of new members.
   * Addresses that work are used alone, because a dead one delays the refusal of a wrong secret until the timeout.
   */
  #currentOptions(): ConnectOptions {
    const clients = [...this.#clientByHash.values()].map(({ cluster }) => cluster);
    const working = clients.flatMap((cluster) => cluster.connectedAddresses);
    const known = () => [...this.#options.nodes, ...this.#lastMembers, ...clients.flatMap(listMemberAddresses)];
    return { ...this.#options, nodes: [...new Set(working.length > 0 ? working : known())] };
  }

  async #logIn(secret: string, hash: string): Promise<PooledClient> {
    // With `env`, the client starts no keepalive thread, which would cost megabytes per secret.
    const env = { ...realEnv(), ...(secret && { network: new SecretNetwork(secret) }) };
    const cluster = (await connect({ ...withLoginTimeout(this.#currentOptions()), env }).catch((error: Error) => {
      throw error instanceof ConcordError && isForeignSecret(error.details)
        ? unauthorized('the secret is not valid for this cluster')
        : error;
    })) as Client;
    if (this.#clientByHash.size >= clients_max && !this.#evictIdleClient()) {
      void cluster.close();
      throw overloaded(clients_max, 'secrets with requests in flight');
    }
    // Concurrent requests have no order, and the renewal of one caller must not wait for the upload of another.
    cluster.allowOvertakingUploads();
    cluster.onConnectionChange(({ state, error }) => {
      const subject = secret ? `the client of user ${secret.split('@')[0]}` : 'the client';
      if (state !== 'closed') this.#log(`${subject} is ${state}${error ? `: ${error.message}` : ''}`);
      // The login may have skipped a configured address, which can lead to members that have all moved at once.
      if (state === 'disconnected') cluster.setSeeds(this.#options.nodes);
      if (state !== 'refused') return;
      client.refusal = error;
      this.#remove(hash);
    });
    const client: PooledClient = {
      hash,
      cluster,
      jobWaits: new JobWaits(cluster),
      leases: new Leases(cluster),
      writes: new WriteRounds(),
      requestCount: 0,
    };
    this.#clientByHash.set(hash, client);
    return client;
  }

  #evictIdleClient(): boolean {
    const idle = [...this.#clientByHash].find(([, client]) => client.requestCount === 0);
    if (idle !== undefined) this.#remove(idle[0]);
    return idle !== undefined;
  }

  #remove(hash: string): void {
    const client = this.#clientByHash.get(hash);
    // Without a secret, nothing would keep a new client from another cluster at a former member's address.
    if (client !== undefined && this.hasUsers) this.#lastMembers = listMemberAddresses(client.cluster);
    void client?.cluster.close();
    this.#clientByHash.delete(hash);
  }
}

function listMemberAddresses({ members }: Client): string[] {
  return members.map(({ address }) => address);
}

/** While a node is down, the library reports the refusal of the other nodes only at its timeout. */
function withLoginTimeout(options: ConnectOptions): ConnectOptions {
  return { ...options, timeout_ms: Math.min(options.timeout_ms ?? LOGIN_TIMEOUT_MS, LOGIN_TIMEOUT_MS) };
}

/** Resolves with true if the cluster requires a login. @throws ConcordError UNREACHABLE or WRONG_CLUSTER */
export async function detectUsers(options: ConnectOptions): Promise<boolean> {
  try {
    await (await connect(withLoginTimeout(options))).close();
    return false;
  } catch (error) {
    if (isRefusal(error, 'TLS_NEEDED')) return true;
    throw error;
  }
}

/** During a change of the CA, the token has both secrets of its user, separated by a space. */
function parseBearer(authorization: string): string {
  const [, token] = /^bearer (.+)$/i.exec(authorization) ?? [];
  if (token === undefined) throw unauthorized('this cluster has users, and the request has no bearer token');
  const secrets = parseSecretList(token);
  if (secrets === undefined || secrets.length > 2) throw unauthorized('the bearer token is not a Concord secret');
  return secrets.map(({ text }) => text).join(' ');
}
