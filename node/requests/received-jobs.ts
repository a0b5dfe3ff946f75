/**
 * Limits a user with `consume` to the jobs that a worker has received, in the requests that name a job without a
 * receipt. Job IDs can be guessed, so the node looks the job up in its replica.
 */
import { ConcordError } from '../../protocol/errors.js';
import {
  type AccessRequirement,
  formatRequirement,
  type ReceivedJob,
} from '../../protocol/schema/primitives/permissions.js';
import { decodeEnvelope } from '../../protocol/wire/envelope.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import { isForbiddenBy } from '../engine/claims.js';
import type { RequestDescription } from '../network/client.js';
import type { Groups } from '../replication/groups/groups.js';
import type { Replica } from '../replication/replicas/replica.js';
import { BullMQService } from '../services/queues/bullmq/bullmq-service.js';

type JobRequirement = Extract<AccessRequirement, { name: string }> & { readonly job: ReceivedJob };

/** The replica may not have applied the job's delivery yet, so the check must be repeated after a read barrier. */
interface Undecided {
  readonly replica: Replica;
  readonly wait_ms: number;
}

const BARRIER_WAIT_MS = 5000;

const namesJob = (need: AccessRequirement): need is JobRequirement => 'job' in need;

/** Checks a request that the user's permissions allow. Returns null if it can run. */
export function checkReceivedJob(
  groups: Groups,
  user: string,
  message: WireMessage,
  { description: operation, needs }: RequestDescription,
  isCurrent: boolean,
): ConcordError | Undecided | null {
  const need = needs.find(namesJob);
  if (need === undefined || !isForbiddenBy(groups.users.find(user)?.rights ?? [], { ...need, or: [] })) return null;
  const { group = '' } =
    message.kind === 'command' ? decodeEnvelope(message.envelope) : message.kind === 'read' ? message : {};
  const replica = groups.replica(group);
  // The request fails anyway, with an error that leads the client to the right node.
  if (replica === undefined) return null;
  const standing = replica.suspended ? undefined : standingOf(replica, need);
  if (standing === 'received' || (standing === 'missing' && isCurrent)) return null;
  if (!isCurrent || standing === undefined) return { replica, wait_ms: BARRIER_WAIT_MS };
  const details = { user, operation, needs: formatRequirement(need) };
  const jobs = need.job.mustBe === 'in flight' ? 'jobs in flight' : 'jobs that a worker has received';
  const text = `${operation}: user ${user} lacks the permission \`${details.needs}\` for job ${need.job.id}; \`consume\` allows this only for ${jobs}`;
  return new ConcordError('FORBIDDEN', text, { details });
}

function standingOf(
  { machine }: Replica,
  { name: queue, job }: JobRequirement,
): 'received' | 'not received' | 'missing' {
  const jobs = machine.service(BullMQService)?.jobs;
  const id = jobs?.find(queue, job.id);
  if (jobs === undefined || id === undefined) return 'missing';
  const isReceived =
    job.mustBe === 'in flight' ? jobs.stateOf(queue, id) === 'active' : jobs.historyOf(queue, id).deliveries > 0;
  return isReceived ? 'received' : 'not received';
}
