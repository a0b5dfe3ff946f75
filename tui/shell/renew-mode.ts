/**
 * `concord certs renew`: all members get a new certificate, so that whoever has the old key is no node any more. Programs know the nodes by their certificate too.
 * So the first run ends once all members trust the new one, and the next goes on when all programs have a secret for it.
 */
import { X509Certificate } from 'node:crypto';
import { accessSync, constants, readFileSync, statSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { addSecret, listSecrets } from '../../protocol/client/user-secrets.js';
import { ConcordError, type ErrorCode } from '../../protocol/errors.js';
import { generateSecret } from '../../protocol/secret.js';
import { parseSecrets } from '../../protocol/secret-text.js';
import { joinNames } from '../../protocol/tls/authorities.js';
import { keyIdOf, type PemFiles } from '../../protocol/tls/credentials.js';
import {
  applyRenewalStep,
  type CertificateWithKey,
  findNewestCertificate,
  isStepApplied,
  type RenewalStep,
} from '../../protocol/tls/renewal.js';
import { createSelfSigned } from '../../protocol/tls/self-signed.js';
import { compareNames, formatList } from '../names.js';
import type { GlobalOptions } from '../options.js';
import { createClusterHandle } from '../plain/line-mode.js';
import { standardOutput } from '../plain/standard-streams.js';
import { fetchTrustRoots, usersNeedingSecret } from '../session/roots.js';
import { runAndReport } from './answered.js';

/** Only one renewal at a time: two would make the nodes trust neither certificate in the end. */
const RENEWAL_LOCK = 'concord certs renew';
/** For so long a member may be out of reach in the middle of a step, ms. */
const UNREACHABLE_MS_MAX = 15_000;
const RETRY_DELAY_MS = 200;
/** The member was not reached, or lost the connection before it could answer. */
const UNREACHABLE_CODES: ReadonlySet<ErrorCode> = new Set([
  'UNREACHABLE',
  'TIMEOUT',
  'DEADLINE',
  'STOPPING',
  'UNKNOWN_NODE',
]);

export interface RenewalResult {
  readonly members: readonly string[];
  /** `trust`: programs need new secrets now. `forget`: all is done. */
  readonly step: 'trust' | 'forget';
}

export async function runRenew(
  options: GlobalOptions & { readonly yes: boolean; readonly force?: boolean },
): Promise<number> {
  const handle = createClusterHandle(options);
  const { login } = options;
  const run = async () => {
    const { secretTemplate } = handle.context;
    if (secretTemplate == null)
      throw new ConcordError('INVALID', 'nothing to renew: this cluster has no TLS certificate');
    if (options.readonly) throw new ConcordError('NOT_ALLOWED', 'certs renew is not allowed with --readonly');
    if (options.force && !options.yes) throw new ConcordError('USAGE', '--force applies only to `certs renew --yes`');
    const cluster = await handle.context.cluster();
    const onTrusted = () => (login.by === 'secret' ? renewOwnSecret(cluster, login.file) : Promise.resolve());
    return renewCertificate(cluster, secretTemplate.tls_name, options.yes, onTrusted, options.force);
  };
  return runAndReport('certs renew', options, standardOutput(), run, formatRenewal).finally(() => handle.close());
}

/**
 * Takes the members through the steps, from wherever an earlier run has left them. `isReady`: all programs have secrets for the certificate that is trusted already.
 * `trusted` is called once all members trust it, and before any shows it. `isForced`: finish even if users would be locked out.
 * @throws ConcordError
 */
export async function renewCertificate(
  cluster: Cluster,
  name: string,
  isReady: boolean,
  onTrusted: () => Promise<void>,
  isForced = false,
): Promise<RenewalResult> {
  return cluster.withLock(
    RENEWAL_LOCK,
    async ({ signal }) => {
      const members = new MemberCertificates(cluster, signal);
      const filesByNode = await members.readFiles();
      const newest = findNewestCertificate([...filesByNode.values()]);
      if (newest === null)
        throw new ConcordError(
          'INVALID',
          'this certificate was issued by an external CA and must be renewed there: see node/docs/certificates.md',
        );
      const isInProgress = [...filesByNode.values()].some((files) => !isStepApplied('forget', files, newest));
      // Whoever repeats the last line to be sure must not begin anew: no program has a secret for yet another certificate.
      if (!isInProgress && isReady)
        throw new ConcordError(
          'INVALID',
          'no renewal is in progress, so the key was not changed: start one with `concord certs renew`, without --yes',
        );
      // Who cannot replace the files says so now, while nothing has changed yet.
      if (!isInProgress) for (const [id, files] of filesByNode) await members.replaceFiles(id, files);
      const next = isInProgress ? newest : createSelfSigned(name);
      await members.applyStep('trust', next);
      await onTrusted();
      if (!isReady) return { members: members.ids, step: 'trust' };
      if (!isForced) await requireSecrets(cluster, next);
      await members.applyStep('show', next);
      await members.applyStep('forget', next);
      return { members: members.ids, step: 'forget' };
    },
    { wait_ms: 0 },
  );
}

/** @throws ConcordError INVALID if a user has no secret for the new certificate */
async function requireSecrets(cluster: Cluster, { cert }: CertificateWithKey): Promise<void> {
  const users = usersNeedingSecret(keyIdOf(new X509Certificate(cert)).toString('hex'), await listSecrets(cluster));
  if (users.length === 0) return;
  throw new ConcordError(
    'INVALID',
    `the renewal was not finished, because it would lock out users who have no secret for the new certificate: ${joinNames(users)}. Run \`concord user NAME secret\` for each, or add --force`,
  );
}

class MemberCertificates {
  readonly #cluster: Cluster;
  readonly #signal: AbortSignal;

  constructor(cluster: Cluster, signal: AbortSignal) {
    this.#cluster = cluster;
    this.#signal = signal;
  }

  get ids(): readonly string[] {
    return this.#cluster.members.map(({ id }) => id).sort(compareNames);
  }

  /** What each has. */
  async readFiles(): Promise<ReadonlyMap<string, PemFiles>> {
    const files = new Map<string, PemFiles>();
    for (const id of this.ids) files.set(id, (await this.#callNode(id, {})) as PemFiles);
    return files;
  }

  async replaceFiles(id: string, files: PemFiles): Promise<void> {
    await this.#callNode(id, files);
  }

  /** Resolves when all have this step behind them. They are asked again after it: a machine may have joined meanwhile with the files of before. */
  async applyStep(step: RenewalStep, newest: CertificateWithKey): Promise<void> {
    for (;;) {
      const pending = [...(await this.readFiles())].filter(([, files]) => !isStepApplied(step, files, newest));
      if (pending.length === 0) return;
      for (const [id, files] of pending) await this.replaceFiles(id, applyRenewalStep(step, files, newest));
    }
  }

  /** Whatever was asked may be asked again: files are replaced by the same ones. */
  async #callNode(node: string, argument: object): Promise<unknown> {
    const deadline = performance.now() + UNREACHABLE_MS_MAX;
    for (;;) {
      this.#signal.throwIfAborted();
      try {
        return (await this.#cluster.admin('certificate', argument, { node })).value;
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        const isUnreachable = UNREACHABLE_CODES.has(error.code);
        if (isUnreachable && performance.now() < deadline) {
          await sleep(RETRY_DELAY_MS);
          continue;
        }
        const advice = isUnreachable
          ? `every member must be reachable: see \`concord doctor\`, then`
          : 'fix this error, then';
        throw new ConcordError(
          error.code,
          `${node}: ${error.message}; ${advice} run the command again to resume the renewal`,
          {
            definite: false,
          },
        );
      }
    }
  }
}

/** The terminal itself needs a secret for the new certificate, as programs do. It writes it below the one that is in the file. */
export async function renewOwnSecret(cluster: Cluster, file: string): Promise<void> {
  // A pipe was consumed at the login, and cannot store anything. Its user is then listed like any other.
  if (!statSync(file).isFile()) return;
  const secrets = parseSecrets(readFileSync(file), `the secret file ${file}`);
  const { current, next } = await fetchTrustRoots(cluster);
  const [first] = secrets;
  if (secrets.some(({ authorityId }) => authorityId.equals(next))) return;
  // A secret that is drawn and cannot be written down would push out the one that is in use.
  accessSync(file, constants.W_OK);
  const newer = generateSecret(first.user, { tls_name: first.tls_name, authorityId: next });
  await addSecret(cluster, newer, true);
  const kept = secrets.filter(({ authorityId }) => authorityId.equals(current));
  writeFileSync(file, [...kept, newer].map(({ text }) => `${text}\n`).join(''));
}

function formatRenewal({ members, step }: RenewalResult): string {
  const memberList = formatList(members);
  const lines =
    step === 'trust'
      ? [
          `✓ a new certificate is trusted by ${memberList}, in addition to the old one`,
          'next, create a second secret for each user with `concord user NAME secret`, and append it to their secret file',
          'when every user has one, finish with:  concord certs renew --yes',
        ]
      : [
          `✓ the new certificate is in use on ${memberList}, and the old one is no longer trusted`,
          "next, revoke each user's old secret, in case it was stolen: `concord user NAME forget`",
        ];
  return lines.join('\n  ');
}
