import { describeReleaseReplay } from '../suite.js';

describeReleaseReplay('0.6.0');
