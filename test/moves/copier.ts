/** Runs one step of an import or export in this process, counts its writes, and can kill it before any one of them. */
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { exportQueues } from '../../tui/bullmq-move/export-queues.js';
import { importQueues } from '../../tui/bullmq-move/import-queues.js';
import type { CopyOptions } from '../../tui/bullmq-move/options.js';
import type { RedisServer } from '../../tui/bullmq-move/redis-queues.js';
import type { CopyReport } from '../../tui/bullmq-move/report.js';

export type System = 'redis' | 'concord';

export interface Faults {
  /** The number of writes after which no further write reaches a server. */
  readonly killAfter?: number;
  /** The number of progress reports after which the step gets SIGINT. */
  readonly interruptAfter?: number;
  /** Called while the step waits for active jobs. */
  readonly onWait?: () => void;
}

export interface StepResult {
  readonly report?: CopyReport;
  readonly error: string;
  /** True if the error claims that the step had no effect. */
  readonly isDefinite?: boolean;
  readonly writeCount: number;
}

const REDIS_READS = /^(scan|get|pttl|exists|info|hgetall|hmget|hkeys|hstrlen|hexists|lrange|zrange|zscore|smembers)$/;
const WRITING_METHODS = /^(withQueue|command|settings|set|update|delete|deleteMany)$/;

export async function runStep(
  servers: { readonly redis: RedisServer; readonly cluster: Cluster },
  target: System,
  options: CopyOptions,
  { killAfter = Number.POSITIVE_INFINITY, interruptAfter = Number.POSITIVE_INFINITY, onWait }: Faults = {},
): Promise<StepResult> {
  const writes: unknown[] = [];
  const watch = <T extends object>(object: T): T =>
    new Proxy(object, {
      get(_, key: string) {
        const member = Reflect.get(object, key);
        if (typeof member !== 'function') return member;
        return (...args: unknown[]) => {
          const isWrite = key === 'call' ? !REDIS_READS.test(String(args[0])) : WRITING_METHODS.test(key);
          if (isWrite && writes.length >= killAfter) return Promise.reject(new Error('killed'));
          const result = member.apply(object, args);
          if (isWrite) writes.push(result);
          return key === 'cache' || key === 'queue' ? watch(result) : result;
        };
      },
    });
  const [redis, cluster] = [watch(servers.redis), watch(servers.cluster)];
  let reportCount = 0;
  const onProgress = (text: string) => {
    if (text.startsWith('waiting')) onWait?.();
    if (reportCount++ >= interruptAfter) throw new ConcordError('CANCELLED', 'interrupted', { definite: true });
  };
  const running =
    target === 'redis'
      ? exportQueues(redis, cluster, options, onProgress)
      : importQueues(redis, () => Promise.resolve(cluster), options, onProgress);
  const outcome = await running.then(
    (report) => ({ report, error: '' }),
    (error) => ({ error: `${error.message}. ${error.hint}`, isDefinite: error.definite }),
  );
  await Promise.allSettled(writes);
  return { ...outcome, writeCount: writes.length };
}
