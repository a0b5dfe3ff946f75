/** What a bench found as tables for people, in 80 columns. */
import { ownValue } from '../../protocol/records.js';
import { formatSize } from '../spelling.js';
import { type TableRow, table } from '../words/table.js';
import { comparisonText } from './compare/text.js';
import type {
  CompareFigures,
  CpuByProcess,
  FailoverFigures,
  Figures,
  FileFigures,
  IdleFigures,
  LoadFigures,
  StepFigures,
} from './figures.js';
import { BUDGET_US, codesOf, short } from './figures.js';

const MEGABYTE = 2 ** 20;

/** Row labels for the text report, by the released value of `what` in the JSON report. */
const STEP_LABELS: ReadonlyMap<string, string> = new Map([
  ['hits of a node', 'node cache hits'],
  ['hits in the program', 'near cache hits'],
  ['misses, another node owns it', 'misses, key on another node'],
  ['enqueues, beside them', 'enqueues, for comparison'],
  ['taken and acknowledged', 'consume and ack'],
  ['the same, events kept', 'with events retained'],
  ['the same, results kept', 'with results retained'],
  ['the same, with limits', 'with queue limits'],
  ['to a worker that waits', 'produce to idle worker'],
  ['enqueues, beside it', 'enqueues, for comparison'],
]);

/** Figures of one kind of bench, at least one. `profile`: processor time beside its budget. */
export function reportText(figures: readonly Figures[], profile: boolean): string {
  const [first] = figures;
  switch (first?.bench) {
    case undefined:
      return '';
    case 'failover':
      return failoverText(figures as readonly FailoverFigures[]);
    case 'cache':
    case 'work':
      return stepsText(figures as readonly StepFigures[]);
    case 'file':
      return fileText(figures as readonly FileFigures[]);
    case 'compare':
      return comparisonText(figures as readonly CompareFigures[]);
    case 'idle':
      return idleText(first as IdleFigures);
    default:
      return loadText(figures as readonly LoadFigures[], profile);
  }
}

function loadText(figures: readonly LoadFigures[], profile: boolean): string {
  return [
    ...headOf(figures),
    table(figures.map(speedRow)),
    '',
    'CPU time per command (us), CPU use (cores) and memory',
    table(figures.map(costRow)),
    ...notesOn(figures),
    ...(profile
      ? ['', 'CPU time per command (us), compared with the budget', table(figures.flatMap(profileRows))]
      : []),
  ].join('\n');
}

function headOf(figures: readonly LoadFigures[]): string[] {
  const [first] = figures as [LoadFigures];
  const clients = Math.max(...figures.map((one) => one.clients));
  const seconds = short(Math.max(...figures.map((one) => one.seconds)));
  const disk =
    first.slow_disk_ms === null ? [] : [`simulated slow disk: every sync takes at least ${first.slow_disk_ms} ms`];
  return [`${whatOf(first)}, ${clients === 1 ? 'one client' : `${clients} clients`}, ${seconds} s each`, ...disk];
}

function whatOf({ bench, size, names, queues }: LoadFigures): string {
  if (bench === 'lock')
    return `lock acquire and release cycles, ${names === 0 ? 'no contention' : `${names} shared locks`}`;
  const into = queues === 1 ? '' : ` into ${queues} queues`;
  return `${bench === 'read' ? 'linearizable size reads, messages' : 'durable enqueues'} of ${size} B${into}`;
}

function speedRow(figures: LoadFigures): TableRow {
  const { hand_over_p50_ms } = figures;
  return {
    'in flight': figures.in_flight,
    [figures.bench === 'lock' ? 'cycles/s' : 'commands/s']: figures.per_second,
    'p50 ms': short(figures.p50_ms),
    'p99 ms': short(figures.p99_ms),
    'p99.9 ms': short(figures.p999_ms),
    ...(hand_over_p50_ms === null ? {} : { 'handed over p50 ms': short(hand_over_p50_ms) }),
    'syncs/s': figures.leader === null ? null : (ownValue(figures.syncs_per_s, figures.leader) ?? null),
    elections: figures.elections,
    errors: figures.errors,
  };
}

function costRow(figures: LoadFigures): TableRow {
  const { cpu_us, rss_anon_bytes } = figures;
  return {
    'in flight': figures.in_flight,
    client: short(cpu_us.client),
    leader: cpu_us.leader === null ? null : short(cpu_us.leader),
    followers: Object.values(cpu_us.followers).map(short),
    'load core': figures.client_core_share,
    others: figures.other_cores,
    'load avg': [figures.load_before, figures.load_after].map(short),
    'RssAnon MB': Object.values(rss_anon_bytes).map((bytes) => Math.round(bytes / MEGABYTE)),
  };
}

/** What must not be overlooked. */
function notesOn(figures: readonly LoadFigures[]): string[] {
  const notes: string[] = [];
  for (const { in_flight, errors, error_codes, elections, interrupted } of figures) {
    const note = (text: string) => notes.push(`! ${in_flight} in flight: ${text}`);
    if (errors > 0) note(`${errors} commands failed: ${codesOf(error_codes)}`);
    if (elections > 0) note(`${elections} elections`);
    if (interrupted) note('the measurement was interrupted');
  }
  return notes;
}

/** A row for each process, and one for all together. */
function profileRows({ in_flight, leader, cpu_us, cpu_user_us, cpu_system_us, budget_us }: LoadFigures): TableRow[] {
  const row = (process: string, of: (cpu: CpuByProcess) => number | null, budget: number): TableRow => {
    const us = of(cpu_us);
    const [user, system] = [of(cpu_user_us), of(cpu_system_us)];
    return {
      'in flight': in_flight,
      process,
      us: us === null ? null : short(us),
      budget,
      user: user === null ? null : short(user),
      system: system === null ? null : short(system),
    };
  };
  const followers = Object.keys(cpu_us.followers);
  const all = ({ client, leader, followers }: CpuByProcess) =>
    leader === null ? null : Object.values(followers).reduce((sum, us) => sum + us, client + leader);
  return [
    row('client', ({ client }) => client, budget_us.client),
    row(`leader ${leader ?? ''}`.trim(), (cpu) => cpu.leader, budget_us.leader),
    ...followers.map((id) => row(`follower ${id}`, (cpu) => ownValue(cpu.followers, id) ?? null, budget_us.follower)),
    row('together', all, BUDGET_US.client + BUDGET_US.leader + followers.length * BUDGET_US.follower),
  ];
}

function failoverText(figures: readonly FailoverFigures[]): string {
  const row = (one: FailoverFigures): TableRow => ({
    leader: one.fault === 'kill' ? 'killed' : 'paused',
    trials: one.trials,
    'median ms': one.median_ms,
    'min ms': one.min_ms,
    'max ms': one.max_ms,
    errors: one.errors,
    'load avg': [one.load_before, one.load_after].map(short),
  });
  const notes = figures.flatMap(({ fault, errors, error_codes, interrupted }) => [
    ...(errors > 0 ? [`! ${fault}: ${errors} commands failed: ${codesOf(error_codes)}`] : []),
    ...(interrupted ? [`! ${fault}: the measurement was interrupted`] : []),
  ]);
  const head = 'time from the fault to the next acknowledged command, default settings';
  return [head, table(figures.map(row)), ...notes].join('\n');
}

function stepsText(figures: readonly StepFigures[]): string {
  const hasCpu = figures.some(({ cpu_us }) => cpu_us !== null);
  const row = (one: StepFigures): TableRow => ({
    '': STEP_LABELS.get(one.what) ?? one.what,
    'in flight': one.in_flight,
    'a second': one.per_second,
    'p50 ms': one.p50_ms,
    'p99 ms': one.p99_ms,
    ...(hasCpu ? { 'CPU us': one.cpu_us } : {}),
    'load avg': [one.load_before, one.load_after].map(short),
  });
  return [
    `${figures[0]?.bench === 'work' ? 'messages' : 'values'} of ${figures[0]?.size ?? 0} B, ${short(figures[0]?.seconds ?? 0)} s each`,
    table(figures.map(row)),
  ].join('\n');
}

function fileText(figures: readonly FileFigures[]): string {
  const row = (one: FileFigures): TableRow => ({
    files: one.files,
    of: formatSize(one.size),
    '': one.what,
    seconds: short(one.seconds),
    'MB/s': short(one.mb_per_second),
    'files/s': short(one.files_per_second),
    'p50 ms': one.p50_ms,
    'RssAnon MB': Object.values(one.rss_anon_bytes).map((bytes) => Math.round(bytes / MEGABYTE)),
    'load avg': [one.load_before, one.load_after].map(short),
  });
  return table(figures.map(row));
}

function idleText(figures: IdleFigures): string {
  const { rest, seconds, cpu_percent, cpu_percent_of, rss_anon_bytes, syncs_per_s, other_cores, elections } = figures;
  const nodes = [...new Set([...Object.keys(cpu_percent_of), ...Object.keys(syncs_per_s)])].sort();
  const rows = nodes.map((node) => {
    const bytes = ownValue(rss_anon_bytes, node);
    return {
      node,
      'CPU % of a core': ownValue(cpu_percent_of, node) ?? null,
      'RssAnon MB': bytes === undefined ? null : short(bytes / MEGABYTE),
      'syncs/s': ownValue(syncs_per_s, node) ?? null,
    };
  });
  return [
    `idle cluster, measured for ${short(seconds)} s after settling for ${rest} s`,
    table(rows),
    `total CPU ${cpu_percent ?? '-'} % of one core; elections ${elections}; other processes ${other_cores ?? '-'} cores`,
    ...(figures.interrupted ? ['! the measurement was interrupted'] : []),
  ].join('\n');
}
