import { describeReleaseReplay } from '../suite.js';

describeReleaseReplay('0.10.0');
