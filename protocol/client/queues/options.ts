/** The option names of queue calls, and the names that BullMQ and node-cron use for them. */

import { NACK_PARAMS, REJECT_PARAMS } from '../../schema/services/queues/queue-delivery.js';
import { mapSettings } from '../../schema/services/queues/queue-settings.js';
import {
  CALL_KEYS,
  callOptionNames,
  type KeysOf,
  noOptions,
  OptionNames,
  valueOrOmit,
  WAIT_KEYS,
} from '../session/option-names.js';
import { optionKeysOf } from '../session/params.js';
import { JOB_OPTION_KEYS } from './job-options.js';
import type { JobChangeOptions } from './job-types.js';
import { RETRY_ALIASES, RETRY_KEYS } from './retry-policy.js';
import type { MessageGroupOptions, PauseOptions, ThrottleOptions } from './throttle-types.js';
import type {
  AckOptions,
  ConsumeOptions,
  FlowChild,
  FollowUpMessage,
  JobEventsOptions,
  LifecycleOption,
  ListenOptions,
  NackOptions,
  PeekOptions,
  ProduceOptions,
  QueueSettings,
  ScheduleOptions,
  WorkerCloseOptions,
  WorkOptions,
} from './types.js';

const suggestFor = (names: object, suggestion: string) =>
  Object.fromEntries(Object.keys(names).map((name) => [name, suggestion]));

const PRODUCE_ONLY_KEYS = { ...JOB_OPTION_KEYS, every_ms: true } as const;
const PRODUCE_KEYS: KeysOf<ProduceOptions & { dedup: unknown }> = { ...PRODUCE_ONLY_KEYS, ...CALL_KEYS };
const PRODUCE_ALIASES = {
  jobId: 'jobKey',
  deduplication: 'unique',
  debounce: "{ unique, onDuplicate: 'debounce', delay_ms }",
  singletonKey: 'unique',
  uniqueKey: 'unique',
  replace: 'onDuplicate',
  dedupe: 'dedup',
  dedupId: 'dedup',
  idempotencyKey: 'dedup',
  runAt: 'delay_ms',
  groupId: 'group',
  metadata: 'headers',
  telemetry: 'connect({ telemetry })',
  ttl: 'expire_ms',
  expiry: 'expire_ms',
  repeat: 'schedule() or every_ms',
  cron: 'schedule()',
  parent: 'cluster.flow()',
  ...RETRY_ALIASES,
};
/** `enqueue` accepts none of the options of `produce`, so each of them maps to a hint to call `produce`. */
const ENQUEUE_ALIASES = Object.fromEntries([
  ...Object.keys(PRODUCE_ONLY_KEYS).map((key) => [key, `produce(value, { ${key} })`]),
  ...Object.entries(PRODUCE_ALIASES).map(([alias, suggestion]) => [
    alias,
    suggestion in PRODUCE_ONLY_KEYS ? `produce(value, { ${suggestion} })` : suggestion,
  ]),
]);

const RESULT_ALIASES = { ttl: 'wait_ms', timeout: 'wait_ms or timeout_ms' };
const CONSUME_KEYS: KeysOf<ConsumeOptions> = { n: true, visibility_ms: true, ...WAIT_KEYS };
const COUNT_ALIASES = { count: 'n', limit: 'n', max: 'n' };
const VISIBILITY_ALIASES = { lockDuration: 'visibility_ms', visibilityTimeout: 'visibility_ms' };

const WORK_KEYS: KeysOf<WorkOptions> = {
  concurrency: true,
  prefetch: true,
  signal: true,
  signals: true,
  limit_ms: true,
  drain_ms: true,
  onProgress: true,
  onFailure: true,
};
const WORK_ALIASES = {
  limiter: 'settings({ rate, rate_period_ms })',
  rate: 'settings({ rate })',
  attempts: 'settings({ max_deliver })',
  telemetry: 'connect({ telemetry })',
  onFailed: 'onFailure',
  onError: 'onFailure',
  autorun: 'pause() and resume() of the handle that work() returns',
};
const CLOSE_WORKER_KEYS: KeysOf<WorkerCloseOptions> = { drain_ms: true };
const LISTEN_KEYS: KeysOf<ListenOptions & LifecycleOption> = {
  onError: true,
  lifecycle: true,
  after: true,
  job: valueOrOmit('a job', 'for the events of all jobs'),
};
const LISTEN_ALIASES = {
  lastEventId: 'after',
  from: 'after',
  since: 'after',
  id: 'job',
  jobId: 'job',
  key: 'job: { key }',
};
const EVENTS_KEYS: KeysOf<JobEventsOptions> = { signal: true, ...LISTEN_KEYS };

const SCHEDULE_KEYS: KeysOf<ScheduleOptions> = {
  cron: true,
  timezone: true,
  every_ms: true,
  missed: true,
  overlap: true,
  start_at: true,
  end_at: true,
  priority: true,
  ...CALL_KEYS,
};
const { priority: _, ...UNSCHEDULABLE_KEYS } = JOB_OPTION_KEYS;
const SCHEDULE_ALIASES = {
  ...suggestFor(UNSCHEDULABLE_KEYS, 'a handler that produces the job with that option'),
  ...suggestFor({ ...RETRY_KEYS, ...RETRY_ALIASES }, 'the retry policy of the queue, in settings()'),
  unique: "overlap: 'skip'",
  jobName: 'the name of the schedule, which is also the name of its jobs',
  pattern: 'cron',
  cronTime: 'cron',
  repeat: 'cron or every_ms',
  tz: 'timezone',
  zone: 'timezone',
  interval: 'every_ms',
  recoverMissedExecutions: 'missed',
  noOverlap: 'overlap',
  protect: 'overlap',
  start: 'start_at',
  startDate: 'start_at',
  immediately: 'start_at',
  end: 'end_at',
  endDate: 'end_at',
  stopAt: 'end_at',
  limit: 'end_at',
};

const SETTINGS_KEYS: KeysOf<QueueSettings> = mapSettings(() => true as const);
const SETTINGS_ALIASES = {
  ...RETRY_ALIASES,
  limiter: '{ rate, rate_period_ms }',
  rateLimit: 'rate',
  max: 'rate',
  duration: 'rate_period_ms',
  period: 'rate_period_ms',
  groupLimit: 'group_rate',
  globalConcurrency: 'concurrency',
  removeOnComplete: 'keep_completed',
  removeOnFail: 'keep_dead',
  ...VISIBILITY_ALIASES,
};

const STATE_ALIASES = { status: 'state', type: 'state', types: 'state', kind: 'state' };
const DEAD_OPTION_KEYS: KeysOf<Omit<PeekOptions, 'state'>> = {
  n: true,
  after: true,
  offset: true,
  reverse: true,
  priority: true,
  ...CALL_KEYS,
};
const LISTING_ALIASES = {
  ...COUNT_ALIASES,
  start: 'offset',
  skip: 'offset',
  end: 'n',
  asc: 'reverse',
  desc: 'reverse',
};
const PEEK_KEYS: KeysOf<PeekOptions> = { state: true, ...DEAD_OPTION_KEYS };
const PURGE_ALIASES = {
  only: 'state',
  ...STATE_ALIASES,
  ...Object.fromEntries(
    ['completed', 'dead', 'failed', 'delayed', 'ready', 'waiting'].map((state) => [state, 'state']),
  ),

  ...Object.fromEntries(['grace', 'age', 'maxAge', 'before'].map((filter) => [filter, 'older_than_ms'])),
};

const JOB_CHANGE_KEYS: KeysOf<JobChangeOptions> = { completed: true, ...CALL_KEYS };
const RESCHEDULE_CALL = 'reschedule(id, { delay_ms })';
const QUEUES_ALIASES = { glob: 'match', pattern: 'match', prefix: 'match', name: 'match' };

const REDRIVE_ALIASES = {
  ...COUNT_ALIASES,
  id: 'retry(id)',
  ids: 'retry(id)',
  key: 'retry({ key })',
};

const ACK_KEYS: KeysOf<AckOptions> = { produce: true, result: true, ...CALL_KEYS };
const NACK_KEYS: KeysOf<NackOptions> = { ...optionKeysOf(NACK_PARAMS), error: true, ...CALL_KEYS };
const FOLLOW_UP_KEYS: KeysOf<FollowUpMessage> = { queue: true, body: true, ...JOB_OPTION_KEYS };

const FLOW_JOB_KEYS: KeysOf<FlowChild> = { queue: true, body: true, children: true, onDead: true, ...JOB_OPTION_KEYS };
const { queue: _queue, body: _body, jobName: _jobName, ...DEFINED_JOB_KEYS } = FLOW_JOB_KEYS;
const FLOW_JOB_ALIASES = {
  ...PRODUCE_ALIASES,
  queueName: 'queue',
  name: 'jobName',
  key: 'jobKey',
  data: 'body',
  opts: 'the job options directly, such as { queue, body, priority }',
  parent: '`children` of the parent',
  every_ms: 'a schedule whose handler creates the flow',
  failParentOnFailure: "onDead: 'fail'",
  ignoreDependencyOnFailure: "onDead: 'ignore'",
  removeDependencyOnFailure: "onDead: 'ignore'",
  continueParentOnFailure: "onDead: 'ignore'",
};
const GROUP_KEYS: KeysOf<MessageGroupOptions> = {
  group: valueOrOmit('the name of a message group', 'for the whole queue'),
  ...CALL_KEYS,
};
const GROUP_ALIASES = { groupId: 'group', partition: 'group, or the partition limits in settings()' };
const PAUSE_KEYS: KeysOf<PauseOptions> = { for_ms: true, ...GROUP_KEYS };
const THROTTLE_KEYS: KeysOf<ThrottleOptions> = { pause_ms: true, scope: true, ...CALL_KEYS };
const pauseAliases = (option: string) =>
  Object.fromEntries(['pause', 'for', 'delay', 'duration', 'retryAfter', 'expireTime'].map((name) => [name, option]));

const PURGE_KEYS = {
  state: valueOrOmit('a state', 'to remove jobs of every unfinished state'),
  older_than_ms: valueOrOmit('an age', 'to remove jobs of any age'),
  ...CALL_KEYS,
} as const;
const OWN_QUEUE = 'a separate queue, because a setting applies to all jobs, message groups and partitions of its queue';
const BY_GROUP = 'a message group, or a separate queue';

export const QUEUE_OPTION_NAMES = {
  enqueue: callOptionNames('queue.enqueue', ENQUEUE_ALIASES),
  dequeue: new OptionNames('queue.dequeue', WAIT_KEYS),
  size: callOptionNames('queue.size'),
  produce: new OptionNames('queue.produce', PRODUCE_KEYS, PRODUCE_ALIASES),
  produceMany: new OptionNames('queue.produceMany', PRODUCE_KEYS, PRODUCE_ALIASES),
  flow: callOptionNames('cluster.flow'),
  flowJob: new OptionNames('a job of a flow', FLOW_JOB_KEYS, FLOW_JOB_ALIASES),
  children: callOptionNames('children'),
  consume: new OptionNames('queue.consume', CONSUME_KEYS, { ...COUNT_ALIASES, ...VISIBILITY_ALIASES }),
  work: new OptionNames('queue.work', WORK_KEYS, WORK_ALIASES),
  closeWorker: new OptionNames('worker.close', CLOSE_WORKER_KEYS, {
    force: '{ drain_ms: 0 }',
    timeout: 'drain_ms',
    timeout_ms: 'drain_ms',
  }),
  events: new OptionNames('queue.events', EVENTS_KEYS, LISTEN_ALIASES),
  emit: callOptionNames('queue.emit'),
  schedule: new OptionNames('queue.schedule', SCHEDULE_KEYS, SCHEDULE_ALIASES),
  schedules: callOptionNames('queue.schedules'),
  unschedule: callOptionNames('queue.unschedule'),
  result: new OptionNames('queue.result', WAIT_KEYS, RESULT_ALIASES),
  awaitResult: new OptionNames('queue.awaitResult', WAIT_KEYS, RESULT_ALIASES),
  listen: new OptionNames('queue.listen', LISTEN_KEYS, {
    ...LISTEN_ALIASES,
    signal: 'the function that listen returns',
  }),
  counts: new OptionNames('queue.counts', { priority: true, ...CALL_KEYS }),
  peek: new OptionNames('queue.peek', PEEK_KEYS, { ...STATE_ALIASES, ...LISTING_ALIASES }),
  dead: new OptionNames('queue.dead', DEAD_OPTION_KEYS, LISTING_ALIASES),
  redrive: new OptionNames(
    'queue.redrive',
    { n: valueOrOmit('a number', 'to redrive all dead letters'), ...CALL_KEYS },
    REDRIVE_ALIASES,
  ).narrowedBy('dead() and retry(id)'),
  purge: new OptionNames('queue.purge', PURGE_KEYS, PURGE_ALIASES).narrowedBy('peek() and cancel(id)'),
  remove: new OptionNames('queue.remove', JOB_CHANGE_KEYS),
  get: callOptionNames('queue.get'),
  why: callOptionNames('queue.why'),
  retry: new OptionNames('queue.retry', JOB_CHANGE_KEYS, { flow: 'retryFlow(id)' }),
  retryFlow: callOptionNames('queue.retryFlow').narrowedBy('children() and retry(id)'),
  cancelFlow: callOptionNames('queue.cancelFlow').narrowedBy('children() and cancel(id)'),
  delete: callOptionNames('queue.delete').narrowedBy('purge({ state }) or cancel(id)'),
  promote: callOptionNames('queue.promote', { delay: RESCHEDULE_CALL, delay_ms: RESCHEDULE_CALL }),
  reschedule: new OptionNames('queue.reschedule', { delay_ms: true, ...CALL_KEYS }, { startAfter: 'delay_ms' }),
  cancel: new OptionNames('queue.cancel', JOB_CHANGE_KEYS, { flow: 'cancelFlow(id)' }),
  completed: new OptionNames('queue.completed', DEAD_OPTION_KEYS, LISTING_ALIASES),
  queues: new OptionNames(
    'cluster.queues',
    { match: valueOrOmit('a pattern', 'to list all queues'), ...CALL_KEYS },
    QUEUES_ALIASES,
  ),
  pause: new OptionNames('queue.pause', PAUSE_KEYS, { ...pauseAliases('for_ms'), ...GROUP_ALIASES }).narrowedBy(
    BY_GROUP,
  ),
  resume: new OptionNames('queue.resume', GROUP_KEYS, GROUP_ALIASES).narrowedBy(BY_GROUP),
  throttling: new OptionNames('queue.throttling', GROUP_KEYS, GROUP_ALIASES),
  partition: callOptionNames('queue.partition'),
  throttle: new OptionNames('message.throttle', THROTTLE_KEYS, {
    ...pauseAliases('pause_ms'),
    group: "scope: 'group'",
  }).narrowedBy(BY_GROUP),
  settingsChange: new OptionNames('queue.settings', SETTINGS_KEYS, SETTINGS_ALIASES).narrowedBy(OWN_QUEUE),
  settings: callOptionNames('the second argument of queue.settings').narrowedBy(OWN_QUEUE),
  ack: new OptionNames('message.ack', ACK_KEYS, { returnValue: 'result' }),
  followUp: new OptionNames('a message produced by ack', FOLLOW_UP_KEYS, {
    data: 'body',
    children: 'cluster.flow()',
    ...RETRY_ALIASES,
  }),
  nack: new OptionNames('message.nack', NACK_KEYS, { reason: 'error' }),
  extend: callOptionNames('message.extend'),
  reject: new OptionNames('message.reject', { ...optionKeysOf(REJECT_PARAMS), ...CALL_KEYS }),
  progress: callOptionNames('task.progress'),
  sleep: noOptions('task.sleep'),
  runChildren: noOptions('task.runChildren'),
  define: noOptions('defineQueue'),
  open: noOptions('open() of a queue definition'),
  definedJob: new OptionNames('job() of a queue definition', DEFINED_JOB_KEYS, FLOW_JOB_ALIASES),
  reference: new OptionNames('a job reference', { id: true, key: true, unique: true, group: true, queue: true }),
};
