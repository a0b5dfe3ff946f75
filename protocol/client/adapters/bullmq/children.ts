/** Reads the children of a job in a flow. */

import type { IQueueBackend } from 'bullmq';
import { parseReference } from '../../../schema/chunked-values.js';
import { decodeResult } from '../../../schema/job-results.js';
import type { ArgumentOf } from '../../../schema/operations.js';
import type { Decoded } from '../../../schema/primitives/params.js';
import { BULLMQ_CHILD, PAGE_MAX } from '../../../schema/services/queues/bullmq.js';
import { CHILD_STANDINGS, type ChildStanding } from '../../../schema/services/queues/flows.js';
import { rereadIfGone } from '../../session/chunked/downloads.js';
import { toMs, toReference, toReturnValue } from './job-format.js';
import { getJobData } from './jobs.js';
import type { NativeQueue } from './native-queue.js';

type Child = Decoded<typeof BULLMQ_CHILD>;

const CURSOR_NAMES = {
  processed: 'nextProcessedCursor',
  unprocessed: 'nextUnprocessedCursor',
  ignored: 'nextIgnoredCursor',
  failed: 'nextFailedCursor',
};

export function createChildMethods(queue: NativeQueue) {
  const readPage = (argument: ArgumentOf<'bullmq.children'>) =>
    rereadIfGone(async () => {
      const [counts, rows, next] = await queue.read('bullmq.children', argument);
      const children = rows.map(BULLMQ_CHILD.toFields);
      for (const [i, child] of children.entries())
        if (parseReference(child.value)) children[i] = { ...child, value: await queue.download(child.value) };
      return [counts, children, next] as const;
    });
  async function load(jobId: string, standings: ChildStanding[], cursor = 0, count = Number.POSITIVE_INFINITY) {
    const children: Child[] = [];
    for (let from = cursor; ;) {
      const [counts, rows, next] = await readPage([
        toReference(jobId),
        standings,
        from,
        Math.min(count - children.length, PAGE_MAX),
      ]);
      const countOf = (standing: string) => counts[CHILD_STANDINGS.indexOf(standing as ChildStanding)] ?? 0;
      if (children.push(...rows) >= count || next === 0) return { children, next, countOf };
      from = next;
    }
  }
  const keyOf = ({ queue: name, jobId }: Child) => queue.jobKeyOf(name, jobId);
  /** Returns the return value as JSON text, or the reason of the failure. */
  const textOf = ({ standing, value: bytes }: Child) =>
    (standing === 'processed' ? toReturnValue : String)(decodeResult(bytes).value);
  const valuesOf = (children: readonly Child[], parse: (text: string) => string = String) =>
    Object.fromEntries(children.map((child) => [keyOf(child), parse(textOf(child))]));
  const format = (standing: string, children: readonly Child[]) =>
    standing === 'processed'
      ? valuesOf(children, JSON.parse)
      : standing === 'ignored'
        ? valuesOf(children)
        : [...new Set(children.map(keyOf))];

  return {
    getProcessedChildrenValues: async (jobId) => valuesOf((await load(jobId, ['processed'])).children),
    getIgnoredChildrenFailures: async (jobId) => valuesOf((await load(jobId, ['ignored'])).children),
    getDependencyCounts: async (jobId, standings) => standings.map((await load(jobId, [])).countOf),
    async getDependencies(jobId, pages) {
      const standings = Object.keys(CURSOR_NAMES) as (keyof typeof CURSOR_NAMES)[];
      if (!Object.values(pages).some(Boolean)) {
        const { children } = await load(jobId, standings);
        return Object.fromEntries(
          standings.map((name) => [
            name,
            format(
              name,
              children.filter(({ standing }) => standing === name),
            ),
          ]),
        );
      }
      const loadPage = async (name: (typeof standings)[number]) => {
        const { children, next } = await load(
          jobId,
          [name],
          toMs(pages[name]?.cursor ?? 0),
          toMs(pages[name]?.count ?? 20),
        );
        return { [name]: format(name, children), [CURSOR_NAMES[name]]: next };
      };
      return Object.assign({}, ...(await Promise.all(standings.filter((name) => pages[name]).map(loadPage))));
    },
    /** BullMQ passes the key `<queue>:<job id>:processed` or `<queue>:<job id>:dependencies`. */
    async paginate(key, { start, end, fetchJobs }) {
      const standing = key.endsWith(':processed') ? 'processed' : 'unprocessed';
      const { children, countOf } = await load(
        key.slice(queue.qualifiedName.length + 1, key.lastIndexOf(':')),
        [standing],
        0,
        end < 0 ? undefined : end + 1,
      );
      const page = children.slice(start);
      const jobs = await Promise.all(
        fetchJobs ? page.map(({ queue: name, jobId }) => getJobData(queue, jobId, name)) : [],
      );
      return {
        cursor: '0',
        items: page.map((child) => ({
          id: keyOf(child),
          ...(standing === 'processed' && { v: JSON.parse(textOf(child)) }),
        })),
        total: countOf(standing),
        jobs: jobs.filter((job) => job !== undefined),
      };
    },
  } satisfies Partial<IQueueBackend>;
}
