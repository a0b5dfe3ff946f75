import { describeReleaseReplay } from '../suite.js';

describeReleaseReplay('0.4.0');
