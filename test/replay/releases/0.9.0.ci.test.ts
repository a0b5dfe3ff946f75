import { describeReleaseReplay } from '../suite.js';

describeReleaseReplay('0.9.0');
