/**
 * Renews the certificate that all nodes share, in steps that each node takes by itself. While all nodes are between two neighbouring steps, each trusts what any
 * other shows. All that is known of a renewal stands in the three files of the nodes, so whoever reads those can go on with it.
 */
import type { X509Certificate } from 'node:crypto';
import { certificatesIn, keyOf, type PemFiles } from './credentials.js';

/** `trust` the new certificate beside the old one, `show` it, `forget` the old one. */
export const STEPS = ['trust', 'show', 'forget'] as const;
export type Step = (typeof STEPS)[number];

/** A certificate that vouches for itself, and its key. */
export interface Pair {
  readonly cert: string;
  readonly key: string;
}

/** The files after a step. A step that they have behind them changes nothing. */
export function take(step: Step, files: PemFiles, { cert, key }: Pair): PemFiles {
  if (step === 'show') return { ...files, cert };
  if (step === 'forget') return { cert, key, ca: cert };
  const newest = only(cert);
  const trusts = certificatesIn(files.ca).some((one) => isSame(one, newest));
  return {
    cert: files.cert,
    key: keyOf(newest, files.key) === undefined ? files.key + key : files.key,
    ca: trusts ? files.ca : files.ca + cert,
  };
}

export function hasTaken(step: Step, files: PemFiles, newest: Pair): boolean {
  const { cert, key, ca } = take(step, files, newest);
  return isSameText(cert, files.cert) && isSameText(key, files.key) && isSameText(ca, files.ca);
}

/**
 * The certificate to which the nodes change over, or have changed: the last one that any of them trusts. Null when another authority has made it, which then
 * renews it too.
 */
export function newestOf(nodes: readonly PemFiles[]): Pair | null {
  const trusted = nodes.map(({ ca }) => certificatesIn(ca));
  const newest = trusted.reduce((most, some) => (some.length > most.length ? some : most), []).at(-1);
  const isOwn = nodes.every(({ cert }, i) => trusted[i]?.some((one) => isSame(one, only(cert))));
  if (newest === undefined || !isOwn) return null;
  const key = nodes.map((files) => keyOf(newest, files.key)).find((one) => one !== undefined);
  return key === undefined ? null : { cert: newest.toString(), key: ended(key) };
}

function only(pem: string): X509Certificate {
  const [first] = certificatesIn(pem);
  if (first === undefined) throw new Error('the PEM text contains no certificate');
  return first;
}

function isSame(one: X509Certificate, other: X509Certificate): boolean {
  return one.fingerprint256 === other.fingerprint256;
}

/** What stands around the blocks of a file says nothing. */
function isSameText(one: string, other: string): boolean {
  const blocks = (text: string) => text.match(/-----BEGIN [\s\S]+?-----END [^-]+-----/g)?.join();
  return blocks(one) === blocks(other);
}

function ended(text: string): string {
  return text.endsWith('\n') ? text : `${text}\n`;
}
