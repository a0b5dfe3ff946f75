/** The subcommands `concord import` and `concord export`: they copy BullMQ queues, and print the report. */
import { ConcordError } from '../../protocol/errors.js';
import type { GlobalOptions } from '../config/global-options.js';
import { EXIT } from '../line-mode/exit-code.js';
import { createClusterHandle } from '../line-mode/line-mode.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { escapeHidden, formatName } from '../syntax/format-value.js';
import type { CopyReport } from '../tools/import/copy-queues.js';
import { exportQueues } from '../tools/import/export-queues.js';
import { importQueues } from '../tools/import/import-queues.js';
import type { CopyOptions } from '../tools/import/options.js';
import type { Verb } from '../tools/import/queue-ends.js';
import { connectRedis } from '../tools/import/redis-connection.js';
import { runAndReport } from './run-and-report.js';

const PROGRESS_INTERVAL_MS = 1000;
const LISTED_ITEMS_MAX = 20;

export function runCopy(verb: Verb, url: string, options: GlobalOptions & CopyOptions): Promise<number> {
  let printedAt_ms = Number.NEGATIVE_INFINITY;
  function printProgress(text: string): void {
    if (performance.now() - printedAt_ms < PROGRESS_INTERVAL_MS) return;
    printedAt_ms = performance.now();
    void standardError().writeLine(escapeHidden(text));
  }
  async function run(): Promise<CopyReport> {
    if (options.readonly && !options.dryRun)
      throw new ConcordError('NOT_ALLOWED', `with --readonly, ${verb} needs --dry-run`);
    const handle = createClusterHandle(options);
    const redis = await connectRedis(url, process.cwd());
    try {
      if (verb === 'export') return await exportQueues(redis, await handle.context.cluster(), options, printProgress);
      // A dry run must not start a local cluster.
      const connect = options.dryRun && options.connect.length === 0 ? undefined : () => handle.context.cluster();
      return await importQueues(redis, connect, options, printProgress);
    } finally {
      redis.close();
      await handle.close();
    }
  }
  const format = (report: CopyReport) => formatReport(verb, report);
  return runAndReport(`${verb} bullmq`, options, standardOutput(), run, format, ({ problems }) =>
    problems.length > 0 ? EXIT.failed : EXIT.ok,
  );
}

export function formatReport(verb: Verb, report: CopyReport): string {
  const { dry_run, prepared, queues, problems, left_behind, paused, notes } = report;
  const [source, target] = verb === 'import' ? ['Redis', 'Concord'] : ['Concord', 'Redis'];
  const toResume = (name: string) => (verb === 'import' ? `\`queue ${formatName(name)} resume\`` : "BullMQ's resume()");
  let outcome = `${source} and ${target} agree; keep the ${source} queues paused, or their jobs run twice`;
  if (problems.length > 0)
    outcome = `the ${verb} is incomplete: fix the problems and repeat it, or resume the ${target} queues as they are`;
  if (prepared)
    outcome = `both sides are paused: restart the application on ${target}, and then ${verb} without --prepare`;
  const lines = [
    ...queues.flatMap(({ name, target, jobs, schedulers, changed_ids }) => {
      const counts = Object.entries({ ...jobs, schedulers }).map((entry) => entry.join(' '));
      const ids = formatRanges(Object.keys(changed_ids).map(Number));
      const summary = `${name} -> ${target}: ${prepared ? 'prepared' : counts.join(', ')}`;
      return [summary, ...(ids ? [`  ids that become redis-<id>: ${ids}`] : [])];
    }),
    ...notes.map((note) => `note: ${note}`),
    ...formatLeftBehind(left_behind),
    ...problems.map(({ key, reason }) => `problem: ${key}: ${reason}`),
    ...paused.map((name) =>
      prepared
        ? `${name} was paused before, and will stay paused after the ${verb}`
        : `${name} stays paused: resume it with ${toResume(name)}`,
    ),
    dry_run ? 'dry run: nothing was copied' : outcome,
  ];
  return lines.map((line) => escapeHidden(line)).join('\n');
}

function formatLeftBehind(items: CopyReport['left_behind']): string[] {
  const keysByReason = new Map<string, string[]>();
  for (const { key, reason } of items) if (!keysByReason.get(reason)?.push(key)) keysByReason.set(reason, [key]);
  return Array.from(keysByReason, ([reason, keys]) => `left behind: ${formatList(keys, keys.length)}: ${reason}`);
}

function formatList(items: readonly string[], total: number): string {
  const shown = items.slice(0, LISTED_ITEMS_MAX).join(', ');
  return items.length > LISTED_ITEMS_MAX ? `${shown} and more (--json lists all ${total})` : shown;
}

function formatRanges(ids: number[]): string {
  const ranges: number[][] = [];
  for (const id of ids.sort((a, b) => a - b)) {
    const last = ranges.at(-1);
    if (last?.at(-1) === id - 1) last[1] = id;
    else ranges.push([id]);
  }
  return formatList(
    ranges.map((range) => range.join('-')),
    ids.length,
  );
}
