import { describeReleaseReplay } from '../suite.js';

describeReleaseReplay('0.3.0');
