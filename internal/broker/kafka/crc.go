package kafka

import "hash/crc32"

// The functions in this file compute with polynomials over GF(2) modulo that of CRC-32C. As in a
// CRC register, the highest bit is the coefficient of x^0.

// zerosFactors[i][d] is x^(8 * d * 256^i), the factor by which d * 256^i zero bytes multiply a CRC
// register.
var zerosFactors = func() (factors [4][256]uint32) {
	const one, xToThe8 = 1 << 31, 1 << 23
	step := uint32(xToThe8)
	for i := range factors {
		factors[i][0] = one
		for d := 1; d < 256; d++ {
			factors[i][d] = multiply(factors[i][d-1], step)
		}
		step = multiply(factors[i][255], step)
	}
	return factors
}()

// afterZeros returns the value of a CRC-32C register after n zero bytes, for n below 2^32.
func afterZeros(register uint32, n int64) uint32 {
	for i := 0; n > 0; i, n = i+1, n>>8 {
		register = multiply(register, zerosFactors[i][n&0xff])
	}
	return register
}

func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}
