import { describeSaturation } from './saturation.js';

describeSaturation([1, 3, 4, 5]);
