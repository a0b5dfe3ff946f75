/** Runs a PostgreSQL primary and one synchronous standby on loopback, with their data in a temporary directory. */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import type { EventEmitter } from 'node:events';
import { chownSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { DEFAULT_SCHEMA, type PgPool, type PgPoolConfig, runMigrations } from 'bullmq';
import { parseAddress } from '../../../protocol/platform/address.js';
import { pollUntil, tryOr } from '../../../tui/platform/control-flow.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { detectServerVersion } from '../../support/processes/server-processes.js';

/** The `pg` package has no type declarations. */
const { Pool } = createRequire(import.meta.url)('pg') as { Pool: new (config: PgPoolConfig) => PgPool & EventEmitter };

const USER = 'postgres';
/** One connection for each of 64 concurrent requests or jobs, and two that wait for notifications. */
const POOL_SIZE = 66;
const STARTUP_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 50;
const LOG_TAIL_LENGTH = 400;

const SETTINGS = [
  'fsync=on',
  'synchronous_commit=on',
  'synchronous_standby_names=*',
  'shared_buffers=512MB',
  // A checkpoint could start during any measurement, so these two settings make checkpoints rare.
  'checkpoint_timeout=1h',
  'max_wal_size=4GB',
  // The default directory of the Unix socket belongs to the system's own server.
  'unix_socket_directories=',
];

/** Debian keeps the server programs out of PATH. Its `pg_config` returns their directory for the newest version. */
function findProgram(name: string): string {
  return join(execFileSync('pg_config', ['--bindir'], { encoding: 'utf8', stdio: 'pipe' }).trim(), name);
}

/** Resolves with null if PostgreSQL is not installed. */
export async function readPostgresVersion(): Promise<string | null> {
  const program = tryOr(() => findProgram('postgres'), null);
  return program === null ? null : await detectServerVersion({ versionCommand: [program, '--version'] });
}

/** PostgreSQL refuses to run as root. Returns the account that replaces root, or null for any other user. */
function findUnprivilegedAccount(): { readonly uid: number; readonly gid: number } | null {
  if (process.getuid?.() !== 0) return null;
  const readId = (flag: string) => Number(execFileSync('id', [flag, 'nobody'], { encoding: 'utf8' }));
  return { uid: readId('-u'), gid: readId('-g') };
}

export class PostgresServers {
  readonly #account = findUnprivilegedAccount();
  readonly #directory = mkdtempSync(join(tmpdir(), 'concord-compare-'));
  /** Without a password, any local user could connect and run programs under the servers' account. */
  readonly #password = randomUUID();
  readonly #processOptions = {
    ...this.#account,
    cwd: this.#directory,
    env: { PGUSER: USER, PGPASSWORD: this.#password, LC_ALL: 'C' },
  };
  readonly #servers: { readonly child: ChildProcess; readonly exited: Promise<unknown> }[] = [];
  #logTail = '';

  /**
   * Returns a connection pool for the primary, whose database has BullMQ's schema. All queues share the pool, so that
   * no measurement includes opening connections. `stop()` must be called even if the start fails.
   */
  async start(onError: (error: Error) => void): Promise<PgPool> {
    const [primary = '', standby = ''] = await findFreeAddresses(2);
    const { host, port } = parseAddress(primary);
    const options = `-c search_path=${DEFAULT_SCHEMA}`;
    const login = { host, port, user: USER, password: this.#password, database: 'postgres' };
    const pool = new Pool({ ...login, options, max: POOL_SIZE, idleTimeoutMillis: 0 });
    // Every queue and worker adds an error listener to the pool, and never removes it.
    pool.setMaxListeners(0).on('error', onError);

    await this.#initializePrimary();
    this.#startServer('primary', primary);
    await this.#waitForRow(pool, 'SELECT 1', 'the primary does not accept connections');
    const source = ['--host', host, '--port', `${port}`];
    await this.#run('pg_basebackup', [...source, '--pgdata=standby', '--write-recovery-conf', '--checkpoint=fast']);
    this.#startServer('standby', standby);
    await this.#waitForRow(
      pool,
      "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'sync'",
      'the primary has no synchronous standby',
    );

    const client = await pool.connect();
    await runMigrations(client);
    client.release();
    return pool;
  }

  /** Resolves when both servers have exited and their data is deleted. */
  async stop(): Promise<void> {
    // SIGQUIT is PostgreSQL's immediate shutdown, which waits for neither clients nor a checkpoint.
    for (const { child } of this.#servers) child.kill('SIGQUIT');
    await Promise.all(this.#servers.map(({ exited }) => exited));
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #initializePrimary(): Promise<void> {
    writeFileSync(join(this.#directory, 'password'), this.#password);
    if (this.#account !== null)
      for (const name of ['password', '.'])
        chownSync(join(this.#directory, name), this.#account.uid, this.#account.gid);
    const authentication = ['--username', USER, '--pwfile=password', '--auth=scram-sha-256'];
    await this.#run('initdb', ['--pgdata=primary', '--encoding=UTF8', ...authentication]);
  }

  async #run(program: string, args: readonly string[]): Promise<void> {
    await promisify(execFile)(findProgram(program), args, this.#processOptions);
  }

  #startServer(dataDirectory: string, address: string): void {
    const { host, port } = parseAddress(address);
    const args = ['-D', dataDirectory, '-h', host, '-p', `${port}`, ...SETTINGS.flatMap((setting) => ['-c', setting])];
    const child = spawn(findProgram('postgres'), args, {
      ...this.#processOptions,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    child.stderr.on('data', (text) => (this.#logTail = `${this.#logTail}${text}`.slice(-LOG_TAIL_LENGTH)));
    this.#servers.push({ child, exited: new Promise((resolve) => child.once('close', resolve)) });
  }

  /** @throws Error if a server exits, or the query returns no row within the startup timeout */
  async #waitForRow(pool: PgPool, query: string, failure: string): Promise<void> {
    const hasRow = async () => ((await pool.query(query).catch(() => null))?.rows.length ?? 0) > 0;
    const hasExited = () => this.#servers.some(({ child }) => child.exitCode !== null || child.signalCode !== null);
    await pollUntil(async () => hasExited() || (await hasRow()), STARTUP_TIMEOUT_MS, POLL_INTERVAL_MS);
    if (!(await hasRow())) throw new Error(`cannot start PostgreSQL: ${failure}. Its log ends with: ${this.#logTail}`);
  }
}
