<?xml version="1.0" encoding="UTF-8"?>
<!-- The broker's and the driver's log. Always stderr: the driver's stdout carries its answers. -->
<Configuration status="ERROR">
  <Appenders>
    <Console name="console" target="SYSTEM_ERR">
      <PatternLayout pattern="%d{HH:mm:ss.SSS} %-5p %m (%c{1})%n%throwable"/>
    </Console>
  </Appenders>
  <Loggers>
    <Root level="${sys:log.level:-INFO}">
      <AppenderRef ref="console"/>
    </Root>
  </Loggers>
</Configuration>
