/** Writes the report of an import or export as text, and says what to do next. */

import { DEFAULT_PLACE, suggest } from '../syntax/advice.js';
import { escapeHidden, formatName } from '../syntax/format-value.js';
import { ImportError, MoveError } from './import-error.js';
import type { ActiveQueues, Verb } from './queue-ends.js';
import { nameSome, REPLACING_STEP } from './refusals.js';
import type { CopyReport } from './report.js';

/** Returns the suggested command with the flags of a step. Without flags, it returns the current step. */
export type ToCommand = (flags?: readonly string[]) => string;

const LISTED_ITEMS_MAX = 20;

const systemsOf = (verb: Verb) =>
  verb === 'import' ? (['Redis', 'Concord'] as const) : (['Concord', 'Redis'] as const);

function describeActive({ redis, concord, neither }: ActiveQueues): string {
  const sides = Object.entries({ Redis: redis, Concord: concord }).flatMap(([system, names]) => {
    if (names === null) return [`unknown for ${system}`];
    return names.length > 0 ? [`${system} (${nameSome(names)})`] : [];
  });
  if (neither.length > 0) sides.push(`neither side (${nameSome(neither)}), so those workers are idle`);
  if (redis?.some((name) => concord?.includes(name))) sides.push('a job that both sides have can run twice');
  return sides.join('; ');
}

const offerCancellation = (verb: Verb, toCommand: ToCommand) =>
  `; to resume ${systemsOf(verb)[0]} instead, run ${toCommand(['--cancel'])}`;

export function describeStepAfterFailure(verb: Verb, error: unknown, toCommand: ToCommand): string {
  const steps = error instanceof ImportError && error.nextSteps.length > 0 ? error.nextSteps : [undefined];
  const orCancel = error instanceof MoveError && error.canCancel ? offerCancellation(verb, toCommand) : '';
  return `as the error describes, run ${steps.map((flags) => toCommand(flags)).join(' or ')}${orCancel}`;
}

/** Returns the lines between the error of a step and its next command. */
export function formatFailure(verb: Verb, error: unknown): string[] {
  const [source, target] = systemsOf(verb);
  const active = error instanceof MoveError ? error.active : undefined;
  const lines = [
    `active: ${active ? describeActive(active) : 'the same side as before, because no queue was changed'}`,
  ];
  const [own, other] = verb === 'import' ? [active?.redis, active?.concord] : [active?.concord, active?.redis];
  const mayBePaused = own === null || (other === null && own?.length === 0);
  if (mayBePaused || (active === undefined && Object(error).code === 'UNREACHABLE'))
    lines.unshift(
      `note: if an unfinished ${verb} has left ${source} paused, --cancel resumes it; while ${target} is down, call BullMQ's resume()`,
    );
  return lines;
}

export function describeNextStep(verb: Verb, report: CopyReport, toCommand: ToCommand): string {
  const [source, target] = systemsOf(verb);
  const { problems, dry_run, prepared, cancelled, was_moved, needs_replace, can_cancel } = report;
  const orCancel = can_cancel ? offerCancellation(verb, toCommand) : '';
  const [prepare, finish] = [needs_replace ? REPLACING_STEP : ['--prepare'], []].map((flags) => toCommand(flags));
  if (problems.length > 0) return `fix the problems, and run ${toCommand()}${orCancel}`;
  if (was_moved && (dry_run || prepared))
    return `the queues have already moved; to copy later changes and keep running on ${target}, run ${finish}`;
  if (dry_run) return `stop the application, unless the move is live, and run ${prepare}${orCancel}`;
  if (cancelled) return `do not resume any copies on ${target}; to move later, run ${prepare}`;
  if (prepared)
    return `once no process uses ${source}, run ${finish}${can_cancel ? `; to stay on ${source}, add --cancel` : ''}`;
  return `run the application on ${target}; if a process still adds jobs on ${source}, stop it and run ${finish}`;
}

export function formatReport(verb: Verb, report: CopyReport, place = DEFAULT_PLACE): string {
  const { dry_run, prepared, cancelled, queues, problems, left_behind, paused, notes, active } = report;
  const [source, target] = systemsOf(verb);
  const toResume = (name: string) =>
    verb === 'import' ? place.render(suggest(`queue ${formatName(name)} resume`)) : "BullMQ's resume()";
  let outcome = `${source} and ${target} agree; keep the ${source} queues paused, or their jobs run twice`;
  if (problems.length > 0) outcome = `these problems prevent the ${verb}`;
  if (prepared) outcome = `both sides are paused, and ${target} has the jobs: the application can start on ${target}`;
  if (cancelled) outcome = `cancelled: no ${verb} is in progress`;
  const lines = [
    ...queues.flatMap(({ name, target, jobs, schedulers, changed_ids }) => {
      const counts = Object.entries({ ...jobs, schedulers }).map((entry) => entry.join(' '));
      return [
        `${name} -> ${target}: ${counts.join(', ')}`,
        ...formatChangedIds(changed_ids, `${source.toLowerCase()}-`),
      ];
    }),
    ...notes.map((note) => `note: ${note}`),
    ...formatByReason('left behind', left_behind),
    ...formatByReason('problem', problems),
    ...(problems.length > 0 ? [] : paused).map((name) =>
      prepared
        ? `${name} was paused before, and will stay paused after the ${verb}`
        : `${name} stays paused: resume it with ${toResume(name)}`,
    ),
    dry_run ? 'dry run: nothing was copied' : outcome,
    `active: ${describeActive(active)}`,
  ];
  return lines.map((line) => escapeHidden(line)).join('\n');
}

function formatChangedIds(changes: Readonly<Record<string, string>>, start: string): string[] {
  const isRegular = (id: string) => Number(id) > 0 && changes[id] === start + id;
  const regular = formatRanges(Object.keys(changes).filter(isRegular).map(Number));
  const others = Object.entries(changes).flatMap(([id, newId]) => (isRegular(id) ? [] : [`${id} -> ${newId}`]));
  return [
    ...(regular ? [`  ids that become ${start}<id>: ${regular}`] : []),
    ...(others.length > 0 ? [`  ids that change: ${formatList(others, others.length)}`] : []),
  ];
}

function formatByReason(label: string, items: CopyReport['problems']): string[] {
  const keysByReason = new Map<string, string[]>();
  for (const { key, reason } of items) if (!keysByReason.get(reason)?.push(key)) keysByReason.set(reason, [key]);
  return Array.from(keysByReason, ([reason, keys]) => `${label}: ${formatList(keys, keys.length)}: ${reason}`);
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
