import { describeReleaseReplay } from '../suite.js';

describeReleaseReplay('0.8.0');
