/** Runs the BullMQ scenarios for single jobs. */
import { JOB_SCENARIOS } from '../../support/client/bullmq/job-scenarios.js';
import { defineScenarioTests } from '../../support/client/bullmq/suite.js';

describe('BullMQ jobs', () => defineScenarioTests(JOB_SCENARIOS));
