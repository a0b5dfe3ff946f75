/** Previews the next runs of a schedule. The schedule is already stored, so a failure only empties the preview. */
import { RemoteQueueAdmin } from '../../../../protocol/client/queues/queue-admin.js';
import type { CallOptions, Queue } from '../../../../protocol/client/types.js';
import { nextCronTime } from '../../../../protocol/cron/search.js';
import { toZonedTime } from '../../../../protocol/cron/zone-names.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { SCHEDULE_TIME_MAX } from '../../../../protocol/schema/services/queues/schedules.js';

const PREVIEW_RUN_COUNT = 3;

/** Returns the next runs of a cron expression in its time zone, or none if this machine does not know the zone. */
export function previewCronRuns(cron: string, timezone: string, from: number, end = SCHEDULE_TIME_MAX): string[] {
  const runs: string[] = [];
  try {
    for (let after: number | null = from; runs.length < PREVIEW_RUN_COUNT;) {
      after = nextCronTime(cron, timezone, after);
      if (after === null || after > end) break;
      runs.push(formatIsoTime(after, timezone));
    }
    return runs;
  } catch {
    return [];
  }
}

/** Returns the next runs in UTC. They are read from the cluster, because an unchanged schedule keeps its phase. */
export async function previewIntervalRuns(
  queue: Queue,
  options: CallOptions,
  name: string,
  skipped_ms: number,
  end = SCHEDULE_TIME_MAX,
): Promise<string[]> {
  try {
    // Start listing at the name minus its last character, which skips most of the schedules that sort before it.
    for (let after = [...name].slice(0, -1).join(''); ;) {
      const rows = await RemoteQueueAdmin.inspectorOf(queue).schedulePage(after, options);
      const row = rows.find((schedule) => schedule.name === name);
      if (row !== undefined) {
        const { every_ms, next_ms } = row;
        if (next_ms === null) return [];
        const first = Date.now() + skipped_ms + next_ms;
        const runs = Array.from({ length: PREVIEW_RUN_COUNT }, (_, i) => first + i * every_ms);
        // The estimate is late by the time that the response took, which must not hide a run exactly at the end.
        return runs.filter((run) => Math.floor(run / 1000) * 1000 <= end).map((run) => formatIsoTime(run, ''));
      }
      const last = rows.at(-1)?.name;
      if (last === undefined || last === after) return [];
      after = last;
    }
  } catch (error) {
    if (error instanceof ConcordError) return [];
    throw error;
  }
}

/** Formats as ISO 8601 without fractional seconds, such as 2027-01-05T03:00:00+01:00. */
function formatIsoTime(instant: number, timezone: string): string {
  return toZonedTime(instant, timezone)
    .toString({ smallestUnit: 'second', timeZoneName: 'never' })
    .replace('+00:00', 'Z');
}
