/** Runs the BullMQ scenarios for queues, workers, events, deduplication, flows and job schedulers. */
import { DEDUPLICATION_SCENARIOS } from '../../support/client/bullmq/deduplication-scenarios.js';
import { FLOW_SCENARIOS, SCHEDULER_SCENARIOS } from '../../support/client/bullmq/flow-scenarios.js';
import { LARGE_VALUE_SCENARIOS } from '../../support/client/bullmq/large-value-scenarios.js';
import { QUEUE_SCENARIOS } from '../../support/client/bullmq/queue-scenarios.js';
import { defineScenarioTests } from '../../support/client/bullmq/suite.js';
import { SURROGATE_SCENARIOS } from '../../support/client/bullmq/surrogate-scenarios.js';
import { WORKER_SCENARIOS } from '../../support/client/bullmq/worker-scenarios.js';

describe('a BullMQ application', () =>
  defineScenarioTests([
    ...QUEUE_SCENARIOS,
    ...WORKER_SCENARIOS,
    ...DEDUPLICATION_SCENARIOS,
    ...FLOW_SCENARIOS,
    ...SCHEDULER_SCENARIOS,
    ...LARGE_VALUE_SCENARIOS,
    ...SURROGATE_SCENARIOS,
  ]));
