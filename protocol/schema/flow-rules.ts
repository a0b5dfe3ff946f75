/** The rules for the jobs of a flow, which both the client library and the shard check. */
import { hashedPart, suggestTaggedNames } from './shards.js';

/** The job options that can prevent a job from being added, which would leave its flow incomplete. */
const DUPLICATE_OPTIONS = ['dedup', 'unique'];
/** The job options that decide when a job is delivered. For a parent, its children decide that. */
const TIMING_OPTIONS = ['delay_ms', 'expire_ms', 'group'];

/** Returns the error message for the first of a job's options that it cannot have in a flow, if there is one. */
export function findForbiddenOption(names: readonly string[], isParent: boolean): string | undefined {
  for (const name of names) {
    if (DUPLICATE_OPTIONS.includes(name))
      return `a job of a flow cannot have \`${name}\`, because a duplicate would leave the flow incomplete`;
    if (isParent && TIMING_OPTIONS.includes(name))
      return `a job with children cannot have \`${name}\`, because it becomes ready when its last child ends: set the option on a child`;
  }
  return undefined;
}

/** Returns the error message for two queues that cannot be part of one flow, or undefined if they can. */
export function describeTagMismatch(parentQueue: string, childQueue: string): string | undefined {
  if (hashedPart(childQueue) === hashedPart(parentQueue)) return undefined;
  return `the queues of a flow must share a {tag}, which keeps them in one shard, but ${parentQueue} and ${childQueue} do not: use names such as ${suggestTaggedNames(parentQueue, childQueue, 'flow')}`;
}
