/** Assigns each operation of the wire protocol to a page of the reference. */

import { BULLMQ_SERVICE } from '../../../protocol/schema/services/queues/bullmq.js';
import { FLOW_SERVICE } from '../../../protocol/schema/services/queues/flows.js';
import { JOB_ADMIN_SERVICE } from '../../../protocol/schema/services/queues/job-admin.js';
import { JOB_CHUNK_SERVICE } from '../../../protocol/schema/services/queues/job-chunks.js';
import { JOB_UPDATE_SERVICE } from '../../../protocol/schema/services/queues/job-updates.js';
import { JOB_SERVICE } from '../../../protocol/schema/services/queues/jobs.js';
import { SCHEDULE_SERVICE } from '../../../protocol/schema/services/queues/schedules.js';
import type { Operation, ServiceDeclaration } from '../../../protocol/schema/services/service.js';
import { SERVICES } from '../../../protocol/schema/services/services.js';

/** An operation belongs to the first page that lists its service or the prefix of its name, or else to "Other". */
const CONTENTS_BY_PAGE: Readonly<Record<string, readonly (ServiceDeclaration | string)[]>> = {
  Sessions: ['session', 'lane'],
  Jobs: [JOB_SERVICE, JOB_ADMIN_SERVICE, JOB_UPDATE_SERVICE, JOB_CHUNK_SERVICE],
  BullMQ: [BULLMQ_SERVICE],
  'Flows and schedules': [FLOW_SERVICE, SCHEDULE_SERVICE],
  Queues: ['queue'],
  'Locks and elections': ['lock', 'lease', 'sem', 'election'],
  'Keys and transactions': ['line', 'watch', 'transaction'],
  Files: ['file'],
  Administration: ['member', 'shard', 'user', 'backup'],
};

export type ListedOperation = Operation<unknown, unknown> &
  Pick<ServiceDeclaration, 'home'> & { readonly name: string };

/** Returns the operations of each page, by the page's title. */
export function groupOperationsByPage(): Map<string, ListedOperation[]> {
  const pages = new Map<string, ListedOperation[]>();
  for (const service of SERVICES as readonly ServiceDeclaration[])
    for (const [name, operation] of Object.entries(service.operations)) {
      const isListed = (item: ServiceDeclaration | string) => item === service || item === name.split('.')[0];
      const title = Object.entries(CONTENTS_BY_PAGE).find(([, items]) => items.some(isListed))?.[0] ?? 'Other';
      pages.set(title, [...(pages.get(title) ?? []), { ...operation, name, home: service.home }]);
    }
  return pages;
}
