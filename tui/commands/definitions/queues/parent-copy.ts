/** Finds the copy of a removed child's result or failure reason that the child's parent still has. */
import { RemoteQueueAdmin } from '../../../../protocol/client/queues/queue-admin.js';
import type { JobInfo } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { CHILD_ROW } from '../../../../protocol/schema/services/queues/flows.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { advice, suggest, type Text } from '../../../syntax/advice.js';
import { formatName } from '../../../syntax/format-value.js';

interface ParentKey {
  readonly queue: string;
  readonly id: number;
}

/** `child` is the job of `queue` as it was before its removal. Returns a note if its parent has a copy. */
export async function describeParentCopy(queue: string, child: JobInfo, call: CommandCall): Promise<Text | undefined> {
  const parent = child.attributes['parent'] as ParentKey | undefined;
  if (parent === undefined) return undefined;
  const holder = `its parent, job ${parent.id} of queue ${parent.queue},`;
  const removal = suggest(`job ${formatName(parent.queue)} ${parent.id} cancel --completed --yes`);
  const remedy = advice`to erase that, remove the parent once it has finished, with ${removal}`;
  try {
    const part = await findCopiedPart(parent, queue, child.id, call);
    return part && advice`${holder} still holds the job's ${part}: ${remedy}`;
  } catch (error) {
    // The job is removed, so the command must not fail.
    if (!(error instanceof ConcordError)) throw error;
    return advice`${holder} could not be read (${error.code}), and may still hold the job's result: ${remedy}`;
  }
}

async function findCopiedPart(parent: ParentKey, queue: string, id: number, call: CommandCall) {
  const inspector = RemoteQueueAdmin.inspectorOf((await call.cluster()).queue(parent.queue));
  for await (const { rows } of inspector.childPages(parent.id, call.callOptions(call.node))) {
    const row = rows.map(CHILD_ROW.toFields).find((child) => child.queue === queue && child.id === id);
    if (row?.result) return 'result';
    if (row?.state === 'dead') return 'failure reason';
    if (row !== undefined) break;
  }
  return undefined;
}
