/** A fingerprint identifies one version of an item. Ledgers store fingerprints, so their computation must not change. */
import { hash } from 'node:crypto';

export interface Fingerprint {
  /** True for a job that has not finished and for a scheduler: the items that make a worker run. */
  readonly isPending: boolean;
  readonly digest: string;
}

/**
 * What the ledger knows of one side's version. `unmatched` makes that side count as changed. `unrecorded` is an
 * original that release 0.5.0 or 0.6.0 has copied.
 */
export type RecordedFingerprint = Fingerprint | 'unmatched' | 'unrecorded';

export const toFingerprint = (isPending: boolean, fields: unknown): Fingerprint => ({
  isPending,
  digest: hash('sha256', JSON.stringify(fields), 'base64url').slice(0, 10),
});

export const isSameVersion = (recorded: RecordedFingerprint, current: Fingerprint | undefined) =>
  typeof recorded === 'object' && recorded.digest === current?.digest && recorded.isPending === current.isPending;

export const wasPending = (recorded: RecordedFingerprint) => typeof recorded === 'object' && recorded.isPending;

export const wasFinished = (recorded: RecordedFingerprint) => typeof recorded === 'object' && !recorded.isPending;
