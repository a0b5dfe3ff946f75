/**
 * The `concord certs renew` subcommand: rotates the certificate of all members, so that the old key no longer
 * authenticates a node. Clients also verify nodes by that certificate, so the first run stops once all members trust
 * the new one, and a second run finishes when all clients have a secret for it.
 */
import { X509Certificate } from 'node:crypto';
import { accessSync, constants, readFileSync, statSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { addSecret, listSecrets } from '../../protocol/client/admin/user-secrets.js';
import type { Cluster } from '../../protocol/client/index.js';
import { problemOf } from '../../protocol/client/session/calls/call-errors.js';
import { ConcordError, type ErrorCode } from '../../protocol/errors.js';
import { generateSecret } from '../../protocol/secrets/secret.js';
import { parseSecrets } from '../../protocol/secrets/secret-text.js';
import { findUsersWithoutSecret, joinNames } from '../../protocol/tls/authorities.js';
import { keyIdOf, type PemFiles } from '../../protocol/tls/credentials.js';
import {
  applyRenewalStep,
  type CertificateWithKey,
  findNewestCertificate,
  isStepApplied,
  type RenewalStep,
} from '../../protocol/tls/renewal.js';
import { createSelfSigned } from '../../protocol/tls/self-signed.js';
import type { GlobalOptions } from '../config/global-options.js';
import { secretFileOf } from '../config/login.js';
import { fetchTrustRoots } from '../health/certificate-authorities.js';
import { createClusterHandle } from '../line-mode/line-mode.js';
import { standardOutput } from '../line-mode/standard-streams.js';
import { AdviceError, advice, joinText, suggestInShell, type Text } from '../syntax/advice.js';
import { compareNames, formatList } from '../syntax/names.js';
import { runAndReport } from './run-and-report.js';

/** Serializes certificate renewals, because concurrent renewals would leave the nodes trusting neither certificate. */
const RENEWAL_LOCK = 'concord certs renew';
const UNREACHABLE_RETRY_TIMEOUT_MS = 15_000;
const RETRY_DELAY_MS = 200;
const UNREACHABLE_CODES: ReadonlySet<ErrorCode> = new Set([
  'UNREACHABLE',
  'TIMEOUT',
  'DEADLINE',
  'STOPPING',
  'UNKNOWN_NODE',
]);

export interface RenewalResult {
  readonly members: readonly string[];
  /** The last completed step. After `trust`, clients need new secrets. After `forget`, the renewal is complete. */
  readonly step: 'trust' | 'forget';
}

export async function runRenew(
  options: GlobalOptions & { readonly yes: boolean; readonly force?: boolean },
): Promise<number> {
  const handle = createClusterHandle(options);
  const { login } = options;
  const run = async () => {
    // Report a missing cluster as such, and not as a missing certificate.
    await handle.context.supervisor();
    const { secretTemplate } = handle.context;
    if (secretTemplate == null)
      throw new ConcordError('INVALID', 'nothing to renew: this cluster has no TLS certificate');
    if (options.readonly) throw new ConcordError('NOT_ALLOWED', 'certs renew is not allowed with --readonly');
    if (options.force && !options.yes) throw new ConcordError('USAGE', '--force applies only to `certs renew --yes`');
    const cluster = await handle.context.cluster();
    const file = secretFileOf(login);
    const onTrusted = () => (file === null ? Promise.resolve() : renewOwnSecret(cluster, file));
    return renewCertificate(cluster, secretTemplate.tls_name, options.yes, onTrusted, options.force);
  };
  return runAndReport('certs renew', options, standardOutput(), run, formatRenewal).finally(() => handle.close());
}

/**
 * Runs the renewal steps, resuming where an earlier run stopped. `isReady`: all clients have secrets for the new
 * certificate. `onTrusted` runs once all members trust it, before any serves it. `isForced`: finish even if users would
 * be locked out.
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
      // Repeating `--yes` must not start another renewal, because no client would have a secret for it.
      if (!isInProgress && isReady)
        throw new AdviceError(
          'INVALID',
          advice`no renewal is in progress, so the key was not changed: start one with ${suggestInShell('certs renew')}, without --yes`,
        );
      // Rewrite the unchanged files first, so that a node that cannot replace them fails before anything changes.
      if (!isInProgress) for (const [id, files] of filesByNode) await members.replaceFiles(id, files);
      const next = isInProgress ? newest : createSelfSigned(name);
      await members.applyStep('trust', next);
      await onTrusted();
      if (!isReady) return { members: members.memberIds, step: 'trust' };
      if (!isForced) await requireNewUserSecrets(cluster, next);
      await members.applyStep('show', next);
      await members.applyStep('forget', next);
      return { members: members.memberIds, step: 'forget' };
    },
    { wait_ms: 0 },
  );
}

async function requireNewUserSecrets(cluster: Cluster, { cert }: CertificateWithKey): Promise<void> {
  const users = findUsersWithoutSecret(
    keyIdOf(new X509Certificate(cert)).toString('hex'),
    (await listSecrets(cluster)).users,
  );
  if (users.length === 0) return;
  throw new AdviceError(
    'INVALID',
    advice`the renewal was not finished, because it would lock out users who have no secret for the new certificate: ${joinNames(users)}. Run ${suggestInShell('user NAME secret')} for each, or add --force`,
  );
}

class MemberCertificates {
  readonly #cluster: Cluster;
  readonly #signal: AbortSignal;

  constructor(cluster: Cluster, signal: AbortSignal) {
    this.#cluster = cluster;
    this.#signal = signal;
  }

  get memberIds(): readonly string[] {
    return this.#cluster.members.map(({ id }) => id).sort(compareNames);
  }

  async readFiles(): Promise<ReadonlyMap<string, PemFiles>> {
    const files = new Map<string, PemFiles>();
    for (const id of this.memberIds) files.set(id, (await this.#callNode(id, {})) as PemFiles);
    return files;
  }

  async replaceFiles(id: string, files: PemFiles): Promise<void> {
    await this.#callNode(id, files);
  }

  /** Applies `step` until every member has it, because a node can join with the old files while the step runs. */
  async applyStep(step: RenewalStep, newest: CertificateWithKey): Promise<void> {
    for (;;) {
      const pending = [...(await this.readFiles())].filter(([, files]) => !isStepApplied(step, files, newest));
      if (pending.length === 0) return;
      for (const [id, files] of pending) await this.replaceFiles(id, applyRenewalStep(step, files, newest));
    }
  }

  /** Retries while the member is unreachable. This is safe because replacing the files is idempotent. */
  async #callNode(node: string, argument: object): Promise<unknown> {
    const deadline = performance.now() + UNREACHABLE_RETRY_TIMEOUT_MS;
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
        const nextStep = isUnreachable
          ? advice`every member must be reachable: see ${suggestInShell('doctor')}, then`
          : 'fix this error, then';
        throw new AdviceError(
          error.code,
          advice`${node}: ${problemOf(error)}; ${nextStep} run the command again to resume the renewal`,
          {
            definite: false,
          },
        );
      }
    }
  }
}

/** Issues this CLI a secret for the new certificate, and writes it to its secret file after the current one. */
export async function renewOwnSecret(cluster: Cluster, file: string): Promise<void> {
  // A pipe cannot store a new secret, so its user is reported as needing one, like any other user.
  if (!statSync(file).isFile()) return;
  const secrets = parseSecrets(readFileSync(file), `the secret file ${file}`);
  const { current, next } = await fetchTrustRoots(cluster);
  const [first] = secrets;
  if (secrets.some(({ authorityId }) => authorityId.equals(next))) return;
  const authorities = new Map((await listSecrets(cluster)).users).get(first.user) ?? [];
  if (authorities.filter((id) => id === null || id === current.toString('hex')).length > 1)
    throw new AdviceError(
      'INVALID',
      advice`${first.user} has two secrets, and one for the new certificate would revoke the older: finish that rotation with ${suggestInShell(`user ${first.user} forget`)}, then run the command again to resume the renewal`,
    );
  // Check for write access first, because issuing a secret that cannot be saved could evict the one in use.
  accessSync(file, constants.W_OK);
  const newer = generateSecret(first.user, { tls_name: first.tls_name, authorityId: next });
  await addSecret(cluster, newer, true);
  const kept = secrets.filter(({ authorityId }) => authorityId.equals(current));
  writeFileSync(file, [...kept, newer].map(({ text }) => `${text}\n`).join(''), { flush: true });
}

function formatRenewal({ members, step }: RenewalResult): Text {
  const memberList = formatList(members);
  const lines =
    step === 'trust'
      ? [
          `✓ a new certificate is trusted by ${memberList}, in addition to the old one`,
          advice`next, create a second secret for each user with ${suggestInShell('user NAME secret')}, and append it to their secret file`,
          advice`when every user has one, finish with ${suggestInShell('certs renew --yes')}`,
        ]
      : [
          `✓ the new certificate is in use on ${memberList}, and the old one is no longer trusted`,
          advice`next, revoke each user's old secret, in case it was stolen: ${suggestInShell('user NAME forget --yes')}`,
        ];
  return joinText(lines, '\n  ');
}
