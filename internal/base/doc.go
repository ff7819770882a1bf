// Package base has small utilities, mostly for Linux and for text. Every other area may import
// them.
package base
