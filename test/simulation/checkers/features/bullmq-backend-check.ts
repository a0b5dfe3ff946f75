/** Checks what the calls of the real BullMQ backend have returned. Each check returns what it has covered. */
import type { JobJson } from 'bullmq';
import type { FeatureCallOutcome } from '../../workloads/features/context.js';
import { ensure } from './bullmq-check.js';

export interface Outcome<T = unknown> extends FeatureCallOutcome<T> {
  /** True if the job was missing, or the caller did not hold its lock. */
  readonly isRefused: boolean;
}

/** A call that has appended `line` to a job's log, or has read the log and `seen` the lines of these calls. */
export interface CallRecord extends Outcome {
  readonly line?: string;
  readonly seen?: readonly string[] | undefined;
}

/** A call without an outcome belongs to a killed client. */
export interface JobRecord {
  added?: Outcome;
  readonly completions: { readonly result: string; readonly removes: boolean; outcome?: Outcome }[];
}

/** `calls` were made in this order on one connection, after the job's addition and before its removal. */
export function checkOrder(jobId: string, calls: readonly CallRecord[]): string[] {
  return calls.flatMap(({ isRefused, line, seen }, index) => {
    ensure(!isRefused, `the unawaited call that logs ${line} did not find job ${jobId}`);
    if (seen === undefined) return [];
    const writes = calls.slice(0, index).filter((call) => call.line !== undefined);
    const expected = writes
      .filter(({ code, isRejected, line = '' }) => code === 'ok' || (!isRejected && seen.includes(line)))
      .map((call) => call.line);
    ensure(
      String(seen) === String(expected),
      `a read of job ${jobId} saw the lines [${seen}] instead of [${expected}]`,
    );
    const isBetween = expected.length > 0 && calls.slice(index).some((call) => call.line && call.code === 'ok');
    return isBetween ? ['read between unawaited changes'] : [];
  });
}

/** `stored` is the job after the queue was drained. */
export function checkJobEnd(jobId: string, { added, completions }: JobRecord, stored: JobJson | undefined): string {
  const acknowledged = completions.filter(({ outcome }) => outcome?.code === 'ok');
  ensure(acknowledged.length <= 1, `job ${jobId} was completed ${acknowledged.length} times`);
  if (added?.isRejected) ensure(!stored && completions.length === 0, `job ${jobId} exists, but its add had no effect`);
  if (added?.code !== 'ok' && !stored && completions.length === 0) return 'job that the backend did not add';
  const possible = acknowledged.length > 0 ? acknowledged : completions.filter(({ outcome }) => !outcome?.isRejected);
  ensure(
    possible.some(({ result, removes }) => stored?.returnvalue === (removes ? undefined : JSON.stringify(result))),
    stored ? `job ${jobId} has the wrong result ${stored.returnvalue}` : `job ${jobId} was added, but is lost`,
  );
  return completions.length > 1 ? 'job that the backend ran again' : 'job that the backend ran once';
}
