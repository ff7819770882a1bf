// Package base has small utilities for Linux and for text. They know nothing of volumes or brokers.
package base
