/**
 * Reloads a node's certificate files every minute, because rotation replaces them one at a time. The old files stay in
 * use until the new ones match each other. If the cluster generated its own certificate, the node also replaces the
 * files itself when an operator renews it.
 */
import { randomBytes } from 'node:crypto';
import { access, constants, open, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { ConcordError } from '../../../protocol/errors.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { describeAuthorities, joinNames, type NodeAuthorities } from '../../../protocol/tls/authorities.js';
import {
  type CertificatePaths,
  readCredentials,
  readStoredTlsName,
  TLS_NAME_FILE,
} from '../../../protocol/tls/certificate-files.js';
import { CERTIFICATE_WARNING_MS, validFromMs, validToMs } from '../../../protocol/tls/chain.js';
import {
  CertificateTimeError,
  type Credentials,
  extractCertificates,
  isIssuedFor,
  type PemFiles,
  parseCredentials,
} from '../../../protocol/tls/credentials.js';
import type { TlsNetwork } from '../../../protocol/tls/network.js';
import { decodePem } from '../../../protocol/tls/pem.js';
import type { ActiveCertificate } from '../../environment/environment.js';
import { realFileSystem } from '../../environment/real-file-system.js';
import { isInvitation, type User } from '../../services/users/users.js';
import { canPassWithMount, TransientConfigError } from '../config/exit-codes.js';
import { fromCallback } from './join.js';

const RELOAD_INTERVAL_MS = 60_000;
const RELOAD_MARGIN_MS = 100;
/** Delay after a certificate replacement before untrusted connections are closed, so that the response is sent. */
const DISCONNECT_UNTRUSTED_DELAY_MS = 1000;
/** The certificate files, in the replacement order that keeps them consistent with each other at every moment. */
const PEM_FILE_NAMES = ['ca', 'cert', 'key'] as const;

export interface CertificateHandlers {
  onChanged(credentials: Credentials, previous: Credentials): void;
  /** The chain in use expires soon, or has expired. Called once for each of the two. */
  onExpiring(credentials: Credentials, hasExpired: boolean): void;
  /** The files are unusable, so the previous certificate stays in use. Called once for each cause. */
  onInvalid(error: Error): void;
  /** The cluster's name could not be written to the data directory. Every reload retries. */
  onNameNotStored(error: Error): void;
}

/** Reads and validates the certificate files. Returns null if none are configured. @throws ConcordError BAD_CONFIG */
export async function readCertificates(paths: CertificatePaths): Promise<Credentials | null> {
  if (paths.cert === '') return null;
  try {
    return await validateCredentials(readCredentials(paths));
  } catch (error) {
    const message = `certificates: ${(error as Error).message}`;
    const isTransient = error instanceof CertificateTimeError || canPassWithMount(error);
    throw isTransient ? new TransientConfigError(message) : new ConcordError('BAD_CONFIG', message);
  }
}

/** Imports TLS lazily, so that a node without a certificate never loads it. */
async function validateCredentials(credentials: Credentials): Promise<Credentials> {
  const { checkCredentials } = await import('../../../protocol/tls/self-check.js');
  await checkCredentials(credentials);
  return credentials;
}

/** Returns the next time after `now` at which a certificate becomes valid or expires, in ms since 1970. */
function nextValidityChange({ cert, ca }: PemFiles, now: number): number {
  const times = extractCertificates(cert + ca).flatMap((certificate) => [
    validFromMs(certificate),
    validToMs(certificate),
  ]);
  return Math.min(...times.filter((time) => time > now));
}

export class CertificateReloader implements ActiveCertificate {
  readonly #paths: CertificatePaths;
  readonly #network: TlsNetwork;
  readonly #handlers: CertificateHandlers;
  #reloadError: string | null = null;
  /** When the current files must be validated again even if unchanged, in ms since 1970. */
  #revalidate_at: number;
  #reportedExpiry = '';
  #isNamePending = false;
  readonly #previousRoots = new Set<string>();
  #timer: NodeJS.Timeout | undefined;
  /** Serializes certificate reloads and replacements, so that an older result never overwrites a newer one. */
  #taskQueue: Promise<unknown> = Promise.resolve();

  /** Starts checking the files periodically, for the lifetime of the process. */
  constructor(paths: CertificatePaths, network: TlsNetwork, handlers: CertificateHandlers) {
    this.#paths = paths;
    this.#network = network;
    this.#handlers = handlers;
    this.#revalidate_at = nextValidityChange(network.files, Date.now());
    this.#reportExpiry(Date.now());
    this.#scheduleReload(this.#revalidate_at);
  }

  get name(): string {
    return this.#network.name;
  }

  get expires_at(): number {
    return this.#network.expires_at;
  }

  get expiring_ca(): string {
    return this.#network.credentials.expiring_ca;
  }

  get files(): PemFiles {
    return this.#network.files;
  }

  get authorities(): NodeAuthorities {
    return describeAuthorities(this.#network.credentials, Date.now(), [...this.#previousRoots]);
  }

  get rejectionReason(): string | null {
    return this.#reloadError;
  }

  /** Checks the certificate files now. Never rejects. */
  reload(): Promise<void> {
    return this.#enqueue(() => this.#reloadNow());
  }

  /** Expects `name` from now on, if the certificate has it and the setting `tls_name` does not choose a name. */
  preferName(name: string): Promise<void> {
    return this.#enqueue(async () => {
      const { credentials } = this.#network;
      const [leaf] = extractCertificates(credentials.cert);
      if (this.#paths.tls_name === '' && name !== '' && leaf !== undefined && isIssuedFor(leaf, name))
        this.#network.setCredentials({ ...credentials, name });
    });
  }

  /** Stores the name for later starts. Called only for a member, so that a wrong first certificate can be replaced. */
  storeName(): Promise<void> {
    return this.#enqueue(() => this.#storeNameNow());
  }

  async #storeNameNow(): Promise<void> {
    const { data } = this.#paths;
    try {
      if (readStoredTlsName(data) !== this.name) {
        await replaceFileAtomically(join(data, TLS_NAME_FILE), `${this.name}\n`, 0o644);
        await fromCallback<void>((done) => realFileSystem.syncDirectory(data, done));
      }
      this.#isNamePending = false;
    } catch (error) {
      // A full disk must not keep a node from running.
      if (!this.#isNamePending) this.#handlers.onNameNotStored(error as Error);
      this.#isNamePending = true;
    }
  }

  #enqueue(task: () => Promise<void>): Promise<void> {
    const result = this.#taskQueue.then(task);
    this.#taskQueue = result.catch(() => {});
    return result;
  }

  async #reloadNow(): Promise<void> {
    if (this.#isNamePending) await this.#storeNameNow();
    const now = Date.now();
    let next_at = this.#revalidate_at;
    let isOnlyExpired = false;
    try {
      const pemFiles = await this.#readFiles();
      const previous = this.#network.credentials;
      const isChanged = PEM_FILE_NAMES.some((name) => pemFiles[name] !== previous[name]);
      isOnlyExpired = !isChanged && now >= previous.expires_at;
      if (isChanged || now >= this.#revalidate_at) {
        const credentials = parseCredentials(pemFiles, this.name, now);
        next_at = nextValidityChange(pemFiles, now);
        this.#network.setCredentials(await validateCredentials(credentials));
        this.#revalidate_at = next_at;
        if (!credentials.rootId.equals(previous.rootId)) this.#previousRoots.add(previous.rootId.toString('hex'));
        if (isChanged || credentials.chain !== previous.chain) this.#handlers.onChanged(credentials, previous);
      }
      this.#reloadError = null;
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.#reloadError && !isOnlyExpired) this.#handlers.onInvalid(error as Error);
      this.#reloadError = message;
    }
    this.#reportExpiry(now);
    this.#scheduleReload(next_at > now ? next_at : Number.POSITIVE_INFINITY);
  }

  #reportExpiry(now: number): void {
    const { credentials } = this.#network;
    const left_ms = credentials.expires_at - now;
    const expiry = left_ms < CERTIFICATE_WARNING_MS ? `${left_ms <= 0} ${credentials.chain}` : '';
    if (expiry !== '' && expiry !== this.#reportedExpiry) this.#handlers.onExpiring(credentials, left_ms <= 0);
    this.#reportedExpiry = expiry;
  }

  #scheduleReload(time: number): void {
    clearTimeout(this.#timer);
    // OpenSSL's clock has a resolution of one second, and can lag behind `Date.now`.
    const delay_ms = Math.min(RELOAD_INTERVAL_MS, Math.max(0, time - Date.now()) + RELOAD_MARGIN_MS);
    this.#timer = setTimeout(() => void this.reload(), delay_ms).unref();
  }

  async #readFiles(): Promise<PemFiles> {
    const read = async (name: (typeof PEM_FILE_NAMES)[number]) => {
      const bytes = await readFile(this.#paths[name]).catch((error: unknown) => {
        throw new Error(`${name} cannot be read: ${this.#paths[name]}: ${describeSystemError(error)}`);
      });
      return decodePem(name, bytes);
    };
    return { cert: await read('cert'), key: await read('key'), ca: await read('ca') };
  }

  replace(files: PemFiles, done: (error: ConcordError | null) => void): void {
    this.#enqueue(() => this.#replaceFiles(files)).then(
      () => {
        done(null);
        // Let the response go out first, because the caller may have connected with the certificate just replaced.
        setTimeout(() => this.#network.disconnectUntrustedPeers(), DISCONNECT_UNTRUSTED_DELAY_MS).unref();
      },
      (error: unknown) => done(error instanceof ConcordError ? error : this.#toWriteError(error)),
    );
  }

  async #replaceFiles(files: PemFiles): Promise<void> {
    // Check write access first, so that either all three files are replaced or none.
    await Promise.all(PEM_FILE_NAMES.map((name) => access(dirname(this.#paths[name]), constants.W_OK)));
    try {
      await validateCredentials(parseCredentials(files, this.name));
    } catch (error) {
      throw new ConcordError(
        'INVALID',
        `the certificate, key and CA are not valid together: ${(error as Error).message}`,
      );
    }
    const directories = new Set<string>();
    for (const name of PEM_FILE_NAMES) {
      if (files[name] === (await readFile(this.#paths[name], 'utf8'))) continue;
      await replaceFileAtomically(this.#paths[name], files[name], (await stat(this.#paths[name])).mode);
      directories.add(dirname(this.#paths[name]));
    }
    for (const directory of directories)
      await fromCallback<void>((done) => realFileSystem.syncDirectory(directory, done));
    await this.#reloadNow();
  }

  #toWriteError(error: unknown): ConcordError {
    const directory = dirname(this.#paths.cert);
    return new ConcordError(
      'BAD_CONFIG',
      `this node cannot replace the files in ${directory}: ${describeSystemError(error)}`,
    );
  }
}

async function replaceFileAtomically(path: string, text: string, mode: number): Promise<void> {
  const temporary = `${path}.${randomBytes(4).toString('hex')}`;
  try {
    const file = await open(temporary, 'wx', mode);
    try {
      await file.writeFile(text);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}

/** Describes the users that a CA change locks out, or returns null. Secrets with no recorded CA use the previous CA. */
export function describeLockout(
  current: Credentials,
  previous: Credentials,
  users: Iterable<readonly [name: string, user: User]>,
): { count: number; users: string; advice: string } | null {
  const canConnect = ({ secretHashes, authorities }: User, { authorities: trusted }: Credentials) =>
    secretHashes.some((_, i) => trusted.some((id) => id.equals(authorities?.[i] ?? previous.rootId)));
  const names = [...users]
    .filter(([, user]) => !isInvitation(user) && canConnect(user, previous) && !canConnect(user, current))
    .map(([name]) => name);
  if (names.length === 0) return null;
  const advice =
    'these users have no secret for the new CA and cannot reconnect: restore the previous certificate, or run `concord user NAME secret` for each';
  return { count: names.length, users: joinNames(names), advice };
}
