/** The features of the queue service. */
import { RULES_V6 } from '../../engine/rules.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { Consumers } from './consumers/consumers.js';
import { TaskProperties } from './consumers/task-properties.js';
import type { JobFeature } from './core/job-feature.js';
import { JobHeaders } from './core/job-headers.js';
import type { QueueLimits } from './core/limits.js';
import { Flows } from './flows/flows.js';
import { FinishedTrims } from './history/finished-trims.js';
import { JobHistory } from './history/job-history.js';
import type { MessageLifecycle } from './lifecycle/message-lifecycle.js';
import { ScheduleRunner } from './schedules/schedule-runner.js';
import { Schedules } from './schedules/schedules.js';
import { JobRecords } from './state/job-records.js';
import { Successors } from './successors/successors.js';
import { RetentionUpgrade } from './superseded/retention-upgrade.js';
import { LimiterWindows } from './throttling/limiter-windows.js';

/** Creates the features, and returns those that other services use. */
export function createFeatures(tables: Tables, lifecycle: MessageLifecycle, consumers: Consumers, limits: QueueLimits) {
  const flows = new Flows(tables, lifecycle, limits);
  const schedules = new Schedules(tables, lifecycle.messages, limits);
  const records = new JobRecords(tables, lifecycle.jobTables, lifecycle.counts);
  lifecycle.deadLetterReasons.savedStackOf = (queue, id) =>
    lifecycle.rules.version >= RULES_V6 ? records.stackOf(queue, id) : undefined;
  const history = new JobHistory(lifecycle, records);
  const trims = new FinishedTrims(tables, lifecycle);
  const windows = new LimiterWindows(tables);
  const successors = new Successors(tables, lifecycle);
  // The order is replicated behaviour: it decides which error a command gets, the order of a job's properties, and
  // which due work runs first. Never reorder the list. A new feature can be added anywhere.
  const features: readonly JobFeature[] = [
    lifecycle.identities,
    lifecycle.retryPolicies,
    lifecycle.uniqueJobs,
    new JobHeaders(lifecycle.jobTables),
    flows,
    lifecycle.groups,
    lifecycle.dedupWindow,
    lifecycle.quarantine,
    lifecycle.groupThrottles,
    lifecycle.partitions,
    lifecycle.positions,
    successors,
    trims,
    windows,
    history,
    lifecycle.pressure,
    consumers.endedSessions,
    consumers,
    lifecycle.groupHolds,
    lifecycle.sessionless,
    lifecycle.rates,
    lifecycle.queueThrottles,
    lifecycle.events,
    new ScheduleRunner(schedules, lifecycle),
    records,
    new RetentionUpgrade(tables, lifecycle),
    lifecycle.retention,
    new TaskProperties(lifecycle),
    lifecycle.lifecycleEvents,
    // After a rules switch, these count rows with the work budget that the other features leave.
    lifecycle.retention.completed.totals,
    flows.children.totals,
    ...lifecycle.deadLetterReasons.totals,
  ];
  lifecycle.features.register(features);
  return { flows, schedules, records, history, trims, windows, successors };
}
