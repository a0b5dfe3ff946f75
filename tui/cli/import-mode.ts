/** The `concord import` subcommand: copies BullMQ queues from Redis, and prints the report. */
import { ConcordError } from '../../protocol/errors.js';
import type { GlobalOptions } from '../config/global-options.js';
import { EXIT } from '../line-mode/exit-code.js';
import { createClusterHandle } from '../line-mode/line-mode.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { escapeHidden } from '../syntax/format-value.js';
import { type ImportReport, importQueues } from '../tools/import/import-queues.js';
import type { ImportOptions } from '../tools/import/options.js';
import { connectRedis } from '../tools/import/redis-connection.js';
import { runAndReport } from './run-and-report.js';

const PROGRESS_INTERVAL_MS = 1000;
const ID_RANGES_MAX = 20;

export function runImport(url: string, options: GlobalOptions & ImportOptions): Promise<number> {
  let printedAt_ms = Number.NEGATIVE_INFINITY;
  function printProgress(text: string): void {
    if (performance.now() - printedAt_ms < PROGRESS_INTERVAL_MS) return;
    printedAt_ms = performance.now();
    void standardError().writeLine(escapeHidden(text));
  }
  async function run(): Promise<ImportReport> {
    if (options.readonly && !options.dryRun)
      throw new ConcordError('NOT_ALLOWED', 'with --readonly, import needs --dry-run');
    const handle = createClusterHandle(options);
    const redis = await connectRedis(url, process.cwd());
    try {
      return await importQueues(redis, () => handle.context.cluster(), options, printProgress);
    } finally {
      redis.close();
      await handle.close();
    }
  }
  return runAndReport('import bullmq', options, standardOutput(), run, formatReport, ({ problems }) =>
    problems.length > 0 ? EXIT.failed : EXIT.ok,
  );
}

export function formatReport({ dry_run, queues, problems, paused, notes }: ImportReport): string {
  const outcome =
    problems.length > 0
      ? 'the import is incomplete: fix the problems and repeat it, or resume the Concord queues as they are'
      : 'Redis and Concord agree; keep the Redis queues paused, or their jobs run twice';
  const lines = [
    ...queues.flatMap(({ name, target, jobs, schedulers, changed_ids }) => {
      const counts = Object.entries({ ...jobs, schedulers }).map((entry) => entry.join(' '));
      const ids = formatRanges(Object.keys(changed_ids).map(Number));
      return [`${name} -> ${target}: ${counts.join(', ')}`, ...(ids ? [`  ids that become redis-<id>: ${ids}`] : [])];
    }),
    ...notes.map((note) => `note: ${note}`),
    ...problems.map(({ key, reason }) => `problem: ${key}: ${reason}`),
    ...paused.map((name) => `${name} stays paused: resume it with \`concord queue '${name}' resume\``),
    dry_run ? 'dry run: nothing was copied' : outcome,
  ];
  return lines.map((line) => escapeHidden(line)).join('\n');
}

function formatRanges(ids: number[]): string {
  const ranges: number[][] = [];
  for (const id of ids.sort((a, b) => a - b)) {
    const last = ranges.at(-1);
    if (last?.at(-1) === id - 1) last[1] = id;
    else ranges.push([id]);
  }
  const shown = ranges.slice(0, ID_RANGES_MAX).map((range) => range.join('-'));
  return shown.join(', ') + (ranges.length > ID_RANGES_MAX ? ` and more (--json lists all ${ids.length})` : '');
}
