/** Lets Concord's own tools control the downloads of a library call. */
import type { CallOptions } from '../types.js';

/** The CommonJS build of an adapter can get a client of the ES module build, so the symbol is registered. */
const GATE = Symbol.for('concord.downloadGate');

/** Returns the result of `download`, or an encoded value that takes its place. `options` replace those of the call. */
type DownloadGate = (
  value: { size: number; stored: Buffer },
  download: (options?: CallOptions) => Promise<Buffer>,
) => Promise<Buffer>;

/** Returns internal call options with which `gate` can delay, refuse or skip each download of the call. */
export const gateDownloads = (gate: DownloadGate | undefined): object => ({ [GATE]: gate });

export const gateOf = (options: object | undefined): DownloadGate | undefined => Object(options)[GATE];

/** Call options that leave each chunked value a reference. A `JobInfo` then has its size as an attribute. */
export const NO_DOWNLOADS = gateDownloads(async ({ stored }) => stored);
