/** Formats the result of a drill as text, JSON and JUnit XML. It performs no I/O. */

import { renderJson } from '../../commands/runtime/render.js';
import { escapeHidden } from '../../syntax/format-value.js';
import { formatList } from '../../syntax/names.js';
import { joinShellWords } from '../../syntax/shell-command.js';
import { wrapText } from '../../terminal/cells.js';
import { formatElapsed } from '../batch/attempt.js';
import type { JunitCase, JunitSuite } from '../batch/junit.js';
import { toAppCase } from '../batch/report-junit.js';
import { formatAppOutput, formatCountOf } from '../batch/report-text.js';
import { type AppReport, createSyntheticReply } from '../batch/step-result.js';
import { type DrillFindings, isUpheld } from './checker.js';
import { type CleanupResult, describeLeftover } from './cleanup.js';
import type { FaultReport } from './fault-witness.js';

export interface DrillResult extends DrillFindings, CleanupResult {
  readonly drill: string;
  readonly file: string;
  readonly ms: number;
  readonly allowed_ms: number;
  readonly steps: number;
  readonly missed: readonly string[];
  /** When each failed step ended, relative to the start of the drill's steps. */
  readonly missed_ms: readonly number[];
  /** The number of steps that did not run to their end, because a step or an app had failed. */
  readonly not_run: number;
  readonly faults: readonly FaultReport[];
  readonly apps: readonly AppReport[];
}

/** An outage, violation, unverified fault, failed step or app. `at_ms` is relative to the start of the drill's steps. */
export interface DrillFailure {
  readonly at_ms: number;
  readonly text: string;
}

export function listFailures(result: DrillResult): DrillFailure[] {
  const { outages, allowed_ms, promises, faults, missed, missed_ms, apps } = result;
  const longOutages = outages.filter(({ ms }) => ms > allowed_ms);
  return [
    ...longOutages.map(({ verb, ms, from_ms }) => ({
      at_ms: from_ms,
      text: `no ${verb} request succeeded for the next ${formatElapsed(ms)}`,
    })),
    ...promises.flatMap(({ broken, broken_ms }) => broken.map((text, i) => ({ at_ms: broken_ms[i] ?? 0, text }))),
    ...faults.flatMap(({ verified, at_ms, command }) => (verified ? [] : { at_ms, text: `not verified: ${command}` })),
    ...missed.map((text, i) => ({ at_ms: missed_ms[i] ?? 0, text: `step failed: ${text}` })),
    ...apps.flatMap(({ name, problem, at_ms }) => (at_ms === null ? [] : { at_ms, text: `app ${name} ${problem}` })),
  ].sort((a, b) => a.at_ms - b.at_ms);
}

/** The width of `ok` or `FAIL`, and the space after it. */
const MARK_WIDTH = 5;
/** A narrower column of details would make the report too long for a terminal of 24 rows. */
const DETAIL_WIDTH_MIN = 60;
const CONTINUATION_INDENT = '    ';

interface DrillCheck {
  readonly name: string;
  readonly passed: boolean;
  readonly detail: string;
}

export function hasPassed(result: DrillResult): boolean {
  return listChecks(result).every(({ passed }) => passed);
}

/**
 * `recording` is the path of the drill's recording, or '' if there is none. `replayCommand` opens the recording where
 * the report is shown. Details wrap at `columns`.
 */
export function formatDrillText(
  result: DrillResult,
  recording = '',
  columns = Number.POSITIVE_INFINITY,
  replayCommand = joinShellWords(['concord', 'replay', recording]),
): string {
  const { drill, ms, calls, failed, retried, errors } = result;
  const codes = Object.entries(errors).map(([code, count]) => `${code} ${count}`);
  const failureSummary = failed === 0 ? '' : `, ${failed} failed (${codes.join(', ')}), ${retried} retried`;
  const checks = listChecks(result).map(({ name, passed, detail }) => [name, `${passed ? 'ok  ' : 'FAIL'} ${detail}`]);
  const [first] = listFailures(result);
  const firstFailure = first === undefined ? '' : `, at ${(first.at_ms / 1000).toFixed(1)} s: ${first.text}`;
  const savedAs = replayCommand.includes(recording) ? '' : ` (saved as ${recording})`;
  const replay = recording === '' ? [] : [['recording', `     ${replayCommand}${savedAs}${firstFailure}`]];
  const noFaults = result.faults.length + result.apps.length === 0 ? [['faults', '     none observed']] : [];
  const rows = [['background requests', `     ${calls}${failureSummary}`], ...noFaults, ...checks, ...replay];
  const width = Math.max(...rows.map(([name = '']) => name.length));
  const lines = rows.flatMap(([name = '', detail = '']) => {
    const prefix = `  ${name.padEnd(width)}  ${detail.slice(0, MARK_WIDTH)}`;
    const available = columns - prefix.length;
    if (detail.length - MARK_WIDTH <= available) return [prefix + detail.slice(MARK_WIDTH)];
    // The command that opens the recording must stay in one piece.
    if (name === 'recording') return [`  ${name}  ${detail.slice(MARK_WIDTH)}`];
    if (available < DETAIL_WIDTH_MIN) {
      const row = `${name}  ${detail.trimStart()}`;
      const rowLines = wrapText(row, Math.max(1, columns - CONTINUATION_INDENT.length), Number.POSITIVE_INFINITY);
      return rowLines.map((line, i) => (i === 0 ? '  ' : CONTINUATION_INDENT) + line);
    }
    const wrapped = wrapText(detail.slice(MARK_WIDTH), available, Number.POSITIVE_INFINITY);
    return wrapped.map((line, i) => (i === 0 ? prefix : ' '.repeat(prefix.length)) + line);
  });
  const appOutput = hasPassed(result) ? [] : formatAppOutput(result.apps);
  return [...appOutput, `${drill}: ${hasPassed(result) ? 'passed' : 'FAILED'}, ${formatElapsed(ms)}`, ...lines].join(
    '\n',
  );
}

export function formatDrillJson(result: DrillResult): string {
  const passed = hasPassed(result);
  const report = {
    ...result,
    promises: result.promises.map((guarantee) => ({ ...guarantee, kept: isUpheld(guarantee) })),
  };
  return renderJson({
    ...createSyntheticReply(`drill ${result.file}`, result.ms),
    ok: passed,
    result: { passed, ...report },
  });
}

/** Returns a test case for each check of the drill. That of an app includes its output. */
export function toJunitSuite(result: DrillResult): JunitSuite {
  const cases = listChecks({ ...result, apps: [] }).map(
    ({ name, passed, detail }): JunitCase =>
      passed ? { name, outcome: 'passed', text: detail } : { name, outcome: 'failure', message: detail },
  );
  return { name: result.drill, ms: result.ms, cases: [...cases, ...result.apps.map(toAppCase)] };
}

function listChecks(result: DrillResult): DrillCheck[] {
  const { outages, allowed_ms, promises, steps, missed, not_run, faults, apps } = result;
  const [longest] = outages;
  const descriptions = outages.map(({ verb, ms, from_ms }, i) => {
    const from = i === 0 ? ` starting at ${(from_ms / 1000).toFixed(1)} s` : '';
    return `${verb} ${formatElapsed(ms)}${from}`;
  });
  const isInTime = longest !== undefined && longest.ms <= allowed_ms;
  const causes = faults.flatMap(({ lost_quorums }, i) =>
    isInTime || lost_quorums.length === 0
      ? []
      : `; fault ${i + 1} left ${formatList(lost_quorums.map(({ group }) => group))} without a quorum`,
  );
  return [
    ...faults.map(
      ({ command, verified, evidence }, i): DrillCheck => ({
        name: `fault ${i + 1}`,
        passed: verified,
        detail: escapeHidden(`${command}: ${evidence}`),
      }),
    ),
    {
      name: 'longest time without service',
      passed: isInTime,
      detail: `${descriptions.join(', ')}; ${formatElapsed(allowed_ms)} allowed${causes.join('')}`,
    },
    ...promises.map((guarantee) => ({
      name: guarantee.promise,
      passed: isUpheld(guarantee),
      detail:
        guarantee.broken.length > 0
          ? guarantee.broken.join('; ')
          : guarantee.checked === 0
            ? 'not checked: no request succeeded'
            : `${guarantee.checked} responses checked`,
    })),
    {
      name: 'timeline',
      passed: missed.length + not_run === 0,
      detail: missed.join('; ') || `${formatCountOf(steps, 'step')}${not_run === 0 ? '' : `, ${not_run} not run`}`,
    },
    ...apps.map(({ name, problem }) => ({
      name: `app ${name}`,
      passed: problem === null,
      detail: escapeHidden(problem ?? 'no unexpected exit'),
    })),
    ...listCleanupChecks(result),
  ];
}

function listCleanupChecks({ undone, not_undone }: CleanupResult): DrillCheck[] {
  if (undone.length + not_undone.length === 0) return [];
  const passed = not_undone.length === 0;
  const detail = escapeHidden((passed ? undone : not_undone.map(describeLeftover)).join('; '));
  return [{ name: 'cleanup', passed, detail }];
}
