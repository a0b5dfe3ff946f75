/**
 * The certificate files of a node. They are read again every minute, because they are renewed by replacing the files one after the other. Until the new files
 * fit together, the old ones stay in use. Where the cluster has made its certificate itself, the node replaces the files too, when an operator renews it.
 */
import { randomBytes } from 'node:crypto';
import { access, constants, open, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/system-message.js';
import { describeAuthorities, joinNames, type NodeAuthorities } from '../../protocol/tls/authorities.js';
import { type CertificatePaths, readCredentials } from '../../protocol/tls/certificate-files.js';
import { validFromMs, validToMs } from '../../protocol/tls/chain.js';
import {
  type Credentials,
  extractCertificates,
  type PemFiles,
  parseCredentials,
} from '../../protocol/tls/credentials.js';
import type { TlsNetwork } from '../../protocol/tls/network.js';
import { decodePem } from '../../protocol/tls/pem.js';
import { isInvitation, type User } from '../services/users/users.js';
import type { OwnCertificate } from '../world/world.js';

const LOOK_MS = 60_000;
const CLOCK_MARGIN_MS = 100;
/** An answer has gone out by then. */
const ANSWERED_MS = 1000;
/** In this order each file can be replaced alone: at every moment the three fit together. */
const NAMES = ['ca', 'cert', 'key'] as const;

export interface CertificateHandlers {
  changed(credentials: Credentials, previous: Credentials): void;
  /** The files are unusable, and the previous certificate stays in use. Called once for each cause. */
  unfit(error: Error): void;
}

/** Reads and validates the files; null if the node has none, and its paths are ''. @throws ConcordError BAD_CONFIG */
export async function readCertificates(paths: CertificatePaths): Promise<Credentials | null> {
  if (paths.cert === '') return null;
  try {
    return await validated(readCredentials(paths));
  } catch (error) {
    throw new ConcordError('BAD_CONFIG', `certificates: ${(error as Error).message}`);
  }
}

/** Imports TLS only here, so that a node without a certificate starts without it. */
async function validated(credentials: Credentials): Promise<Credentials> {
  const { checkCredentials } = await import('../../protocol/tls/self-check.js');
  await checkCredentials(credentials);
  return credentials;
}

/** The next time after `now` at which a certificate in the files becomes valid or expires, ms since 1970. */
function nextChange({ cert, ca }: PemFiles, now: number): number {
  const times = extractCertificates(cert + ca).flatMap((one) => [validFromMs(one), validToMs(one)]);
  return Math.min(...times.filter((time) => time > now));
}

/** The certificate of a running node: what its network shows, and the files that say so. */
export class CertificateKeeper implements OwnCertificate {
  readonly #paths: CertificatePaths;
  readonly #network: TlsNetwork;
  readonly #handlers: CertificateHandlers;
  #refusal: string | null = null;
  /** When the files in use must be evaluated again although they have not changed, ms since 1970. */
  #stale_at: number;
  readonly #formerRoots = new Set<string>();
  #timer: NodeJS.Timeout | undefined;
  /** Checks and replacements run one at a time, so that an older result never overwrites a newer one. */
  #queue: Promise<unknown> = Promise.resolve();

  /** Checks the files regularly, as long as the process lives. */
  constructor(paths: CertificatePaths, network: TlsNetwork, handlers: CertificateHandlers) {
    this.#paths = paths;
    this.#network = network;
    this.#handlers = handlers;
    this.#stale_at = nextChange(network.files, Date.now());
    this.#schedule(this.#stale_at);
  }

  get name(): string {
    return this.#network.name;
  }

  get ends_at(): number {
    return this.#network.expires_at;
  }

  get files(): PemFiles {
    return this.#network.files;
  }

  get authorities(): NodeAuthorities {
    return describeAuthorities(this.#network.credentials, Date.now(), [...this.#formerRoots]);
  }

  get refusal(): string | null {
    return this.#refusal;
  }

  /** Checks the files now. Never rejects. */
  look(): Promise<void> {
    return this.#inTurn(() => this.#look());
  }

  #inTurn(task: () => Promise<void>): Promise<void> {
    const result = this.#queue.then(task);
    this.#queue = result.catch(() => {});
    return result;
  }

  async #look(): Promise<void> {
    const now = Date.now();
    let next_at = this.#stale_at;
    try {
      const found = await this.#read();
      const previous = this.#network.credentials;
      const isChanged = NAMES.some((name) => found[name] !== previous[name]);
      if (isChanged || now >= this.#stale_at) {
        const credentials = parseCredentials(found, this.#paths.tls_name, now);
        next_at = nextChange(found, now);
        this.#network.setCredentials(await validated(credentials));
        this.#stale_at = next_at;
        if (!credentials.rootId.equals(previous.rootId)) this.#formerRoots.add(previous.rootId.toString('hex'));
        if (isChanged || credentials.chain !== previous.chain) this.#handlers.changed(credentials, previous);
      }
      this.#refusal = null;
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.#refusal) this.#handlers.unfit(error as Error);
      this.#refusal = message;
    }
    this.#schedule(next_at > now ? next_at : Number.POSITIVE_INFINITY);
  }

  /** Checks again in a minute, or at `time` if that is sooner. */
  #schedule(time: number): void {
    clearTimeout(this.#timer);
    // OpenSSL's clock has whole seconds, and can lag behind `Date.now`.
    const delay_ms = Math.min(LOOK_MS, Math.max(0, time - Date.now()) + CLOCK_MARGIN_MS);
    this.#timer = setTimeout(() => void this.look(), delay_ms).unref();
  }

  async #read(): Promise<PemFiles> {
    const read = async (name: (typeof NAMES)[number]) => {
      const bytes = await readFile(this.#paths[name]).catch((error: unknown) => {
        throw new Error(`${name} cannot be read: ${this.#paths[name]}: ${describeSystemError(error)}`);
      });
      return decodePem(name, bytes);
    };
    return { cert: await read('cert'), key: await read('key'), ca: await read('ca') };
  }

  replace(files: PemFiles, done: (error: ConcordError | null) => void): void {
    this.#inTurn(() => this.#replace(files)).then(
      () => {
        done(null);
        // The answer goes out first: whoever has asked may have shown the certificate that is forgotten by now.
        setTimeout(() => this.#network.disconnectUntrustedPeers(), ANSWERED_MS).unref();
      },
      (error: unknown) => done(error instanceof ConcordError ? error : this.#unwritable(error)),
    );
  }

  async #replace(files: PemFiles): Promise<void> {
    // Before anything is replaced: of three files that cannot be, none shall be.
    await Promise.all(NAMES.map((name) => access(dirname(this.#paths[name]), constants.W_OK)));
    try {
      await validated(parseCredentials(files, this.name));
    } catch (error) {
      throw new ConcordError(
        'INVALID',
        `the certificate, key and CA are not valid together: ${(error as Error).message}`,
      );
    }
    const folders = new Set<string>();
    for (const name of NAMES) {
      if (files[name] === (await readFile(this.#paths[name], 'utf8'))) continue;
      await replaceFile(this.#paths[name], files[name]);
      folders.add(dirname(this.#paths[name]));
    }
    for (const folder of folders) await syncFolder(folder);
    await this.#look();
  }

  #unwritable(error: unknown): ConcordError {
    const folder = dirname(this.#paths.cert);
    return new ConcordError(
      'BAD_CONFIG',
      `this node cannot replace the files in ${folder}: ${describeSystemError(error)}`,
    );
  }
}

/** Replaces a file in one step. Who may read it stays the same. */
async function replaceFile(path: string, text: string): Promise<void> {
  const { mode } = await stat(path);
  const newer = `${path}.${randomBytes(4).toString('hex')}`;
  try {
    const file = await open(newer, 'wx', mode);
    try {
      await file.writeFile(text);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(newer, path);
  } catch (error) {
    await rm(newer, { force: true });
    throw error;
  }
}

/** From now on no power cut brings an older file back. */
async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, 'r');
  await folder.sync().finally(() => folder.close());
}

/**
 * Returns the log fields that list the users who cannot connect after a change of CA, or null if all users can.
 * A secret with no recorded CA is assumed to belong to the previous CA.
 */
export function describeLockout(
  newer: Credentials,
  previous: Credentials,
  users: Iterable<readonly [name: string, user: User]>,
): { count: number; users: string; advice: string } | null {
  const works = ({ secretHashes, authorities }: User, { authorities: served }: Credentials) =>
    secretHashes.some((_, i) => served.some((id) => id.equals(authorities?.[i] ?? previous.rootId)));
  const names = [...users]
    .filter(([, user]) => !isInvitation(user) && works(user, previous) && !works(user, newer))
    .map(([name]) => name);
  if (names.length === 0) return null;
  const advice =
    'these users have no secret for the new CA and cannot reconnect: restore the previous certificate, or run `concord user NAME secret` for each';
  return { count: names.length, users: joinNames(names), advice };
}
