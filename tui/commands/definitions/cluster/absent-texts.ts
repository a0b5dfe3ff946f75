/** The search of `compact --purge --absent`: checks its texts, collects each node's findings, and judges the result. */
import { ConcordError } from '../../../../protocol/errors.js';
import {
  FINDINGS_MAX,
  type Finding,
  SEARCH_TEXT_LENGTH_MAX,
  SEARCH_TEXTS_MAX,
  type SearchReport,
} from '../../../../protocol/schema/compaction.js';
import { escapeHidden } from '../../../../protocol/util/printable.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { formatCount, pluralize } from '../../../format/format.js';
import { formatName } from '../../../syntax/format-value.js';
import { formatList } from '../../../syntax/names.js';
import { isNodeUnreachable } from '../files/file-repair.js';

/** @throws ConcordError USAGE, which quotes no text */
export function checkSearch(texts: readonly string[], purge: boolean, node: string | undefined): void {
  const reject = (problem: string) => {
    throw new ConcordError('USAGE', `--absent ${problem}`);
  };
  if (!purge) reject('needs --purge, because deleted data stays on disk until a purge: add --purge');
  if (node !== undefined) reject(`must purge and search all nodes: omit ${node}`);
  if (texts.length > SEARCH_TEXTS_MAX)
    reject(`can be given at most ${SEARCH_TEXTS_MAX} times: run the command again for the rest`);
  if (texts.some((text) => text.trim() === '' || text.length > SEARCH_TEXT_LENGTH_MAX))
    reject(`needs a text of 1 to ${formatCount(SEARCH_TEXT_LENGTH_MAX)} characters that is not blank`);
}

/** Returns a node's report of the search `search`, or why the node has none. */
export async function readSearchReport(
  node: string,
  search: string,
  call: CommandCall,
): Promise<SearchReport | string> {
  const cluster = await call.cluster();
  const findings: Finding[] = [];
  try {
    for (;;) {
      const { value } = await cluster.admin('findings', { search, from: findings.length }, call.callOptions(node));
      const page = value as SearchReport | null;
      if (page === null) return 'the node has restarted, or has dropped the findings of its search: retry';
      if (page.findings.length === 0) return { ...page, findings };
      findings.push(...page.findings);
    }
  } catch (error) {
    if (isNodeUnreachable(error)) return 'the node stopped responding before it returned its findings: retry';
    if (!(error instanceof ConcordError) || error.code !== 'UNKNOWN_COMMAND') throw error;
    return 'the node was not searched, because --absent needs release 0.11.0: upgrade the node, then retry';
  }
}

/** The texts are absent only if the purge has succeeded, every Raft group was searched, and nothing was found. */
export function summarizeSearch(reports: readonly SearchReport[], groups: readonly string[], hasPurgeFailed: boolean) {
  const count = new Set(reports.flatMap(({ findings }) => findings.map(formatRecord))).size;
  const missed = groups.filter((group) => !reports.some((report) => report.groups.includes(group)));
  const notes: string[] = [];
  if (count > 0) notes.push(`the text remains in ${pluralize(count, 'record')}: delete that data, then retry`);
  if (reports.some(({ truncated }) => truncated))
    notes.push(`further records contain the text, because a node lists at most ${formatCount(FINDINGS_MAX)} findings`);
  if (missed.length > 0) notes.push(`no node has searched ${formatList(missed)}: check \`health\`, then retry`);
  const isAbsent = notes.length === 0 && !hasPurgeFailed;
  if (isAbsent)
    notes.push('no record contains the text. The search cannot see into compressed, encrypted or encoded contents');
  return { isAbsent, notes };
}

/** Returns one line for each record, however many nodes and parts have the text. */
export function formatFindings(rows: readonly { readonly node: string; readonly found?: readonly Finding[] | null }[]) {
  const located = rows.flatMap(({ node, found }) => found?.map((finding) => ({ ...finding, node })) ?? []);
  return Array.from(Map.groupBy(located, formatRecord), ([record, findings]) => {
    const list = (field: 'part' | 'node') => [...new Set(findings.map((finding) => finding[field]))].join(', ');
    return `found in ${record} (${escapeHidden(list('part'))}) on ${list('node')}`;
  });
}

/** A job's queue and ID are in the order in which `job` takes them. */
function formatRecord({ kind, name, id }: Finding): string {
  return [kind, ...(name === '' ? [] : [formatName(name)]), ...(id === null ? [] : [id])].join(' ');
}
