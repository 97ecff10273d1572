<?xml version="1.0" encoding="UTF-8"?>
<!-- The starter for Spring Boot, for Application.java. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>ledgermq</groupId>
    <artifactId>drivers</artifactId>
    <version>0</version>
    <relativePath>../../rocketmq-clients/parent-pom.xml</relativePath>
  </parent>
  <artifactId>remoting-driver-spring</artifactId>
  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>org.springframework.boot</groupId>
        <artifactId>spring-boot-dependencies</artifactId>
        <version>4.2.0</version>
        <type>pom</type>
        <scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-spring-boot-starter</artifactId>
      <version>2.3.6</version>
    </dependency>
  </dependencies>
</project>
