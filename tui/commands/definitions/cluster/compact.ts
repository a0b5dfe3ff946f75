/** The CLI command `compact`, which returns the unused disk space of nodes to their file systems. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CompactionState, Finding, SearchReport } from '../../../../protocol/schema/compaction.js';
import { type CommandCall, requireNode } from '../../../connection/command-call.js';
import { formatSize } from '../../../format/format.js';
import { DEFAULT_PLACE, markRemedy } from '../../../syntax/advice.js';
import { compareNames, formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';
import { isNodeUnreachable } from '../files/file-repair.js';
import { checkSearch, formatFindings, readSearchReport, summarizeSearch } from './absent-texts.js';
import { dropTraces } from './drop-traces.js';

const POLL_INTERVAL_MS = 25;

interface CompactionRequest {
  readonly purge: boolean;
  readonly absent?: readonly string[];
  /** The ID under which each node keeps the findings of `absent`. */
  readonly search?: string;
}

interface CompactionRow {
  readonly node: string;
  readonly store_before: number | null;
  readonly store_after: number | null;
  readonly files_before: number | null;
  readonly files_after: number | null;
  readonly error: string | null;
  readonly found: readonly Finding[] | null;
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
      {
        name: 'absent',
        kind: 'texts',
        placeholder: 'text',
        help: 'with --purge, also search all remaining data for this text, and name each record that contains it (repeatable)',
      },
    ],
    effect: 'changes',
    returns: '[{node, store_before, store_after, files_before, files_after, error, found}]',
    failsIf:
      'a node was not compacted, or only in part, --purge may have left deleted data on a node, or a text of --absent was found or could not be ruled out',
    help: 'reclaim the disk space of deleted data',
    details:
      'Replaces the state store of each node with a copy that has no unused space. The node keeps serving, and needs free disk space for the copy. The command waits as long as that takes: --timeout applies to each request. If the command is interrupted, the current node still finishes.\n`store_before`, `store_after`: the size of the state store in bytes, or null if it is unknown.\n`files_before`, `files_after`: the disk space of the stored file contents in bytes, or null if it is unknown.\n`error`: why the node was not compacted or only in part, or null.\n`found`: the records on the node that contain a text of --absent, as {kind, name, id, part}, or null if the node was not searched.\n--absent ignores letter case, and also finds a text that JSON or a URL has escaped. It cannot see into compressed, encrypted or otherwise encoded contents. The text is neither logged nor stored.',
    examples: ['compact', 'compact n2', 'compact --purge --yes', 'compact --purge --absent ada@example.com --yes'],
    format: {
      description: 'one line per node, with its sizes before and after, and one per record that --absent has found',
      text: formatCompactions,
    },
    async run({ arguments: { node }, flags }, call) {
      const { purge = false, absent } = flags;
      const named = node ?? call.namedNode;
      if (absent !== undefined) checkSearch(absent, purge, named);
      const { members, groups } = await call.cluster();
      if (named !== undefined) requireNode(named, members);
      const nodes = named === undefined ? members.map(({ id }) => id).sort(compareNames) : [named];
      if (purge) await Promise.all(members.map(({ id }) => releaseDeletedKeys(id, call)));
      const traceProblem = purge ? await dropTraces(call) : null;
      const request = { purge, ...(absent && { absent, search: randomUUID() }) };
      const { rows: result, reports } = await compactInTurn(nodes, request, call).finally(() => call.updateMeter(''));
      const failed = result.filter(({ error }) => error !== null).map((row) => row.node);
      const problem = failed.length > 0 ? describeIncompleteErasure(failed) : traceProblem;
      const search = absent && summarizeSearch(reports, groups, problem !== null);
      const notes = [...(purge && problem !== null ? [problem] : []), ...(search?.notes ?? [])];
      const isWell = problem === null && search?.isAbsent !== false;
      return { result, ...(!isWell && { unwell: true }), ...(notes.length > 0 && { notes }) };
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

function describeIncompleteErasure(nodes: readonly string[]): string {
  return `the erasure is incomplete: deleted data can remain on ${formatList(nodes)} until this command succeeds`;
}

async function compactInTurn(nodes: readonly string[], request: CompactionRequest, call: CommandCall) {
  const startedAt = performance.now();
  const rows: CompactionRow[] = [];
  const reports: SearchReport[] = [];
  let lostNode = '';
  for (const node of nodes) {
    const argument = { ...request, waited_ms: Math.floor(performance.now() - startedAt) };
    // If the compaction is what stopped a node, it must not stop the others too.
    const outcome =
      lostNode === '' ? await compactNode(node, argument, call) : `skipped, because ${lostNode} stopped responding`;
    if (outcome === null) lostNode = node;
    const hasRun = typeof outcome === 'object' && outcome !== null;
    const { before, after, error } = hasRun
      ? outcome
      : { before: null, after: null, error: outcome ?? LOST_NODE_MESSAGE };
    const report = hasRun && request.search !== undefined ? await readSearchReport(node, request.search, call) : null;
    if (typeof report !== 'string' && report !== null) reports.push(report);
    rows.push({
      node,
      store_before: before?.store ?? null,
      store_after: after?.store ?? null,
      files_before: before?.files ?? null,
      files_after: after?.files ?? null,
      error: typeof report === 'string' ? [error ?? [], report].flat().join('; ') : error,
      found: typeof report === 'string' ? null : (report?.findings ?? null),
    });
  }
  return { rows, reports };
}

const LOST_NODE_MESSAGE =
  'the node stopped responding or restarted, so it may not be compacted. Its data is safe: check its log, then retry';

/** Returns the final state, the reason why the compaction did not start, or null if the node was lost during it. */
async function compactNode(
  node: string,
  argument: CompactionRequest,
  call: CommandCall,
): Promise<CompactionState | string | null> {
  const cluster = await call.cluster();
  const request = async (command: string) =>
    (await cluster.admin(command, command === 'compact' ? argument : {}, call.callOptions(node)))
      .value as CompactionState | null;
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
  return [...rows.map(formatRow), ...formatFindings(rows)].join('\n');
}
