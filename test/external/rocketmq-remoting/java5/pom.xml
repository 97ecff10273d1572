<?xml version="1.0" encoding="UTF-8"?>
<!-- The client for Java 5 and mqadmin, for Driver.java. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>ledgermq</groupId>
    <artifactId>drivers</artifactId>
    <version>0</version>
    <relativePath>../../rocketmq-clients/parent-pom.xml</relativePath>
  </parent>
  <artifactId>remoting-driver-java5</artifactId>
  <dependencies>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-tools</artifactId>
      <version>5.5.1</version>
    </dependency>
  </dependencies>
</project>
