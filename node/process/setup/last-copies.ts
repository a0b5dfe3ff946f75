/** Determines how many files would lose their last copy if a node's data directory were deleted. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assessFiles } from '../../../protocol/schema/file-safety.js';
import type { FileCensus, MemberState, NodeState } from '../../../protocol/schema/node-state.js';
import { NO_ZONES } from '../../../protocol/schema/primitives/replication.js';
import { readStoredCensus } from '../recover/stored-census.js';
import { createRealEnvironment } from '../startup/real-environment.js';
import { sumFileSizes } from './data-directory.js';

/** Counting without a running node copies and reads the whole state store, which must not delay a recovery for long. */
const COPIED_STORE_BYTES_MAX = 512 << 20;

interface NodeData {
  readonly id: string;
  readonly data: string;
}

export interface CopyReport {
  readonly census: FileCensus;
  readonly members: readonly Pick<MemberState, 'id' | 'connected'>[];
}

/** Returns a warning, or '' if no file is at risk. A failure of `fetchState` or of the disk only makes it vaguer. */
export async function checkLastCopies(node: NodeData, fetchState: () => Promise<NodeState>): Promise<string> {
  const bytes = sumFileSizes(join(node.data, 'files'));
  if (bytes === 0) return '';
  const state = await fetchState().catch(() => null);
  const census = state?.file_copies?.census;
  const report = state && census ? { census, members: state.members } : await readReport(node).catch(() => null);
  return report === null
    ? `cannot determine how many files would lose their last copy: ${node.data} holds ${Math.ceil(bytes / 2 ** 20)} MiB of file contents`
    : describeLastCopies(node, report);
}

async function readReport({ id, data }: NodeData): Promise<CopyReport | null> {
  if (sumFileSizes(join(data, 'base')) > COPIED_STORE_BYTES_MAX) return null;
  const scratch = mkdtempSync(join(tmpdir(), 'concord-reset-'));
  try {
    const census = await readStoredCensus(createRealEnvironment(), data, scratch);
    if (census === null) return null;
    const holders = new Set([id, ...census.groups.flatMap(({ on }) => on)]);
    return { census, members: [...holders].map((holder) => ({ id: holder, connected: false })) };
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Returns '' if every file that the node can have is also on a member that is up. */
export function describeLastCopies({ id, data }: NodeData, { census, members }: CopyReport): string {
  const isMember = members.some((member) => member.id === id);
  // The census does not record which files a removed node has.
  const groups = isMember ? census.groups.filter(({ on }) => on.includes(id)) : census.groups;
  const holders = members.map((member) => ({
    id: member.id,
    isUp: member.connected && member.id !== id,
    isReliable: true,
  }));
  const { lost, unreachable, findLastCopies } = assessFiles({ ...census, groups }, holders, NO_ZONES);
  const certain = findLastCopies(id).files;
  const possible = lost + unreachable.files;
  if (possible === certain) return certain === 0 ? '' : describeLoss(certain);
  if (!isMember) return `up to ${describeLoss(possible)}: no running member has a copy, but ${data} may have one`;
  const absent = unreachable.on.filter((holder) => holder !== id).join(', ');
  const range = certain === 0 ? 'up to' : `at least ${certain} and up to`;
  return `${range} ${describeLoss(possible)}: the only other copies are on nodes that do not respond (${absent})`;
}

function describeLoss(count: number): string {
  return count === 1 ? '1 file would lose its last copy' : `${count} files would lose their last copy`;
}
