/** The CLI command `compact`, which returns the unused disk space of nodes to their file systems. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { CompactionState } from '../../../../protocol/schema/compaction.js';
import { type CommandCall, requireNode } from '../../../connection/command-call.js';
import { formatSize } from '../../../format/format.js';
import { DEFAULT_PLACE, markRemedy } from '../../../syntax/advice.js';
import { compareNames, formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';
import { isNodeUnreachable } from '../files/file-repair.js';
import { dropTraces } from './drop-traces.js';

const POLL_INTERVAL_MS = 100;

interface CompactionRow {
  readonly node: string;
  readonly store_before: number | null;
  readonly store_after: number | null;
  readonly files_before: number | null;
  readonly files_after: number | null;
  readonly error: string | null;
}

export const COMPACT_COMMANDS = {
  compact: defineCommand({
    section: 'cluster',
    synonyms: ['defrag', 'vacuum', 'shrink'],
    arguments: [
      { name: 'node', kind: 'node', help: 'the node to compact (default: all nodes, one at a time)', optional: true },
    ],
    flags: [
      {
        name: 'purge',
        kind: 'switch',
        effect: 'destroys',
        help: 'also delete all removed files permanently, so that `revert` cannot restore them, and erase the bytes of all deleted jobs, keys and files from the data directories',
      },
    ],
    effect: 'changes',
    returns: '[{node, store_before, store_after, files_before, files_after, error}]',
    failsIf: 'a node was not compacted, or only in part, or --purge may have left deleted data on a node',
    help: 'reclaim the disk space of deleted data',
    details:
      'Replaces the state store of each node with a copy that has no unused space. The node keeps serving, and needs free disk space for the copy. The command waits as long as that takes: --timeout applies to each request. If the command is interrupted, the current node still finishes.\n`store_before`, `store_after`: the size of the state store in bytes, or null if it is unknown.\n`files_before`, `files_after`: the disk space of the stored file contents in bytes, or null if it is unknown.\n`error`: why the node was not compacted or only in part, or null.',
    examples: ['compact', 'compact n2', 'compact --purge --yes'],
    format: { description: 'one line per node, with its sizes before and after', text: formatCompactions },
    async run({ arguments: { node }, flags }, call) {
      const { members } = await call.cluster();
      const named = node ?? call.namedNode;
      if (named !== undefined) requireNode(named, members);
      const nodes = named === undefined ? members.map(({ id }) => id).sort(compareNames) : [named];
      if (flags.purge) await Promise.all(members.map(({ id }) => releaseDeletedKeys(id, call)));
      const traceProblem = flags.purge ? await dropTraces(call) : null;
      const result = await compactInTurn(nodes, flags.purge === true, call).finally(() => call.updateMeter(''));
      const failed = result.filter(({ error }) => error !== null).map((row) => row.node);
      if (failed.length === 0) return { result, ...(traceProblem !== null && { unwell: true, notes: [traceProblem] }) };
      const note = `the erasure is incomplete: deleted data can remain on ${formatList(failed)} until this command succeeds`;
      return { result, unwell: true, ...(flags.purge && { notes: [note] }) };
    },
    screenResult: (rows) => ({ text: formatCompactions(rows) }),
  }),
} as const;

/** Every cache must do this before the first node is purged, because its writes and lines are stored on other nodes. */
async function releaseDeletedKeys(node: string, call: CommandCall): Promise<void> {
  try {
    await (await call.cluster()).admin('cache', { flush: true, evict_absent: true }, call.callOptions(node));
  } catch (error) {
    // The node's own row reports that.
    if (!isNodeUnreachable(error)) throw error;
  }
}

async function compactInTurn(nodes: readonly string[], purge: boolean, call: CommandCall): Promise<CompactionRow[]> {
  const rows: CompactionRow[] = [];
  let lostNode = '';
  for (const node of nodes) {
    // If the compaction is what stopped a node, it must not stop the others too.
    const outcome =
      lostNode === '' ? await compactNode(node, purge, call) : `skipped, because ${lostNode} stopped responding`;
    if (outcome === null) lostNode = node;
    const { before, after, error } =
      typeof outcome === 'object' && outcome !== null
        ? outcome
        : { before: null, after: null, error: outcome ?? LOST_NODE_MESSAGE };
    rows.push({
      node,
      store_before: before?.store ?? null,
      store_after: after?.store ?? null,
      files_before: before?.files ?? null,
      files_after: after?.files ?? null,
      error,
    });
  }
  return rows;
}

const LOST_NODE_MESSAGE =
  'the node stopped responding or restarted, so it may not be compacted. Its data is safe: check its log, then retry';

/** Returns the final state, the reason why the compaction did not start, or null if the node was lost during it. */
async function compactNode(node: string, purge: boolean, call: CommandCall): Promise<CompactionState | string | null> {
  const cluster = await call.cluster();
  const request = async (command: string) =>
    (await cluster.admin(command, { purge }, call.callOptions(node))).value as CompactionState | null;
  let state: CompactionState | null = null;
  try {
    for (
      state = await request('compact');
      state !== null && state.step !== 'done';
      state = await request('compaction')
    ) {
      call.updateMeter(
        `${node}: ${state.step}${state.step === 'copying' ? ` ${Math.floor(100 * state.progress)}%` : ''}`,
      );
      await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), false);
    }
    return state;
  } catch (error) {
    if (!isNodeUnreachable(error)) throw error;
    return state === null ? 'the node cannot be reached: retry when it is up' : null;
  }
}

function formatCompactions(rows: readonly CompactionRow[], place = DEFAULT_PLACE): string {
  const formatChange = (name: string, before: number | null, after: number | null) =>
    before === null || after === null ? [] : [`${name} ${formatSize(before)} -> ${formatSize(after)}`];
  const formatRow = ({ node, store_before, store_after, files_before, files_after, error }: CompactionRow) => {
    const parts = [
      ...formatChange('state store', store_before, store_after),
      ...formatChange('files', files_before, files_after),
      ...(error === null ? [] : [`failed: ${place.render(markRemedy(error))}`]),
    ];
    return `${node}: ${parts.join(', ')}`;
  };
  return rows.map(formatRow).join('\n');
}
