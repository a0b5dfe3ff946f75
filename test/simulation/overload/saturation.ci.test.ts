import { describeSaturation } from './saturation.js';

describeSaturation([2]);
