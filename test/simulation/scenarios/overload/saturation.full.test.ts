import { describeSaturation } from './saturation.js';

describeSaturation([1, 2, 3, 4, 5]);
