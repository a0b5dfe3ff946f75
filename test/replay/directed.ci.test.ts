import { listDirectedFixtures } from './fixture.js';
import { describeReplay } from './suite.js';

describeReplay('the golden replay of', listDirectedFixtures(), ({ runs }) => runs);
