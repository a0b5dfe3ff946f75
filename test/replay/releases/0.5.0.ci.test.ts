import { describeReleaseReplay } from '../suite.js';

describeReleaseReplay('0.5.0');
