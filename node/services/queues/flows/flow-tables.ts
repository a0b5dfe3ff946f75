/** The rows that link the parents and children of flows. */
import { oneOf, text, tuple, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { OpenChildPolicy } from '../../../../protocol/schema/services/queues/flows.js';
import { OPEN_CHILD_POLICIES } from '../../../../protocol/schema/services/queues/flows.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { JobKey } from '../core/job-feature.js';
import type { JobRowCodec, JobTable } from '../core/job-table.js';
import type { ChildRecord, ChildRecords } from './child-records.js';
import type { ParentFailures } from './parent-failures.js';

export interface ParentRow {
  readonly childCount: number;
  /** The children that the parent still waits for. A dead or removed child counts, unless its policy is `ignore`. */
  readonly pendingCount: number;
  readonly resultBytes: number;
}

export interface ChildLink {
  readonly parent: JobKey;
  /** The child's position among the children of its parent. */
  readonly position: number;
  readonly onDead: OpenChildPolicy;
}

export type ChildStatus = Pick<ChildRecord, 'status' | 'result' | 'error'>;

export const ROW_NUMBERS_BYTES = 24;
export const PARENT_ROW: JobRowCodec<ParentRow> = {
  ...recordRow({ childCount: u53, pendingCount: u53, resultBytes: u53 }),
  sizeOf: () => ROW_NUMBERS_BYTES,
};
const LINK_FIELDS = tuple(text(LIMITS.name_length_max), u53, u53, oneOf(...OPEN_CHILD_POLICIES));
export const LINK_ROW: JobRowCodec<ChildLink> = {
  sizeOf: ({ parent: [queue] }) => ROW_NUMBERS_BYTES + queue.length,
  pack: ({ parent, position, onDead }) => [...parent, position, onDead],
  unpack(packed) {
    const [queue, id, position, onDead] = LINK_FIELDS.check(packed);
    return { parent: [queue, id], position, onDead };
  },
};

export interface FlowTables {
  readonly parents: JobTable<ParentRow>;
  readonly links: JobTable<ChildLink>;
  readonly children: ChildRecords;
  readonly failures: ParentFailures;
}
