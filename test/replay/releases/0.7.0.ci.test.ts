import { describeReleaseReplay } from '../suite.js';

describeReleaseReplay('0.7.0');
